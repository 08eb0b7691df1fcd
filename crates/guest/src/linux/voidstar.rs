//! One small ELF file that is both `libvoidstar.so` and the program that stops faults. See elf(5).
//!
//! It needs no library and has no relocation, so each dynamic linker can load it.

#![expect(clippy::cast_possible_truncation, reason = "the file has a few hundred bytes")]

pub(super) fn build() -> Vec<u8> {
    let mut file = vec![0; usize::from(HEADER_BYTES + SEGMENT_COUNT * SEGMENT_BYTES)];
    let main = [LOAD_FIRST_ARGUMENT, &call(STOP_FAULTS_CALL), PASS_RESULT, &call(libc::SYS_exit_group)];
    let entry = append(&mut file, &main.concat());

    let mut names = b"\0libvoidstar.so\0".to_vec();
    let mut symbols = vec![0; SYMBOL_BYTES];
    for (name, number) in FUNCTIONS {
        let code = [&number.map_or_else(|| CLEAR_RESULT.to_vec(), call), RETURN].concat();
        symbols.extend((names.len() as u32).to_le_bytes());
        symbols.extend(DEFINED_GLOBAL_FUNCTION);
        symbols.extend(words(&[append(&mut file, &code), code.len() as u64]));
        names.extend(name.bytes().chain([0]));
    }
    let dynamic = [
        [DT_HASH, append(&mut file, &hash_table())],
        [DT_STRTAB, append(&mut file, &names)],
        [DT_SYMTAB, append(&mut file, &symbols)],
        [DT_STRSZ, names.len() as u64],
        [DT_SYMENT, SYMBOL_BYTES as u64],
        [DT_SONAME, 1],
        [0, 0],
    ];
    let dynamic_start = append(&mut file, &words(dynamic.as_flattened()));

    let end = file.len() as u64;
    // Older versions of glibc write to the dynamic section.
    let data = libc::PF_R | libc::PF_W;
    let headers = [
        header(entry),
        segment(libc::PT_LOAD, data | libc::PF_X, 0, end, 4096),
        segment(libc::PT_DYNAMIC, data, dynamic_start, end, 8),
        segment(libc::PT_GNU_STACK, data, 0, 0, 16),
    ]
    .concat();
    file[..headers.len()].copy_from_slice(&headers);
    file
}

/// Returns the offset of the bytes, which is also their address.
fn append(file: &mut Vec<u8>, bytes: &[u8]) -> u64 {
    let start = file.len().next_multiple_of(16);
    file.resize(start, 0);
    file.extend(bytes);
    start as u64
}

/// `mov eax, number; syscall`. A function has its first arguments in the same registers as a system call.
fn call(number: i64) -> Vec<u8> {
    [&[0xB8], &number.to_le_bytes()[..4], &[0x0F, 0x05]].concat()
}

/// A table with one bucket, whose chain leads from the last symbol to the first.
fn hash_table() -> Vec<u8> {
    let last = FUNCTIONS.len() as u32;
    [1, last + 1, last, 0].into_iter().chain(0..last).flat_map(u32::to_le_bytes).collect()
}

fn header(entry: u64) -> Vec<u8> {
    // 64 bits, little-endian, version 1.
    let mut header = b"\x7FELF\x02\x01\x01\0\0\0\0\0\0\0\0\0".to_vec();
    header.extend([libc::ET_DYN, libc::EM_X86_64].map(u16::to_le_bytes).concat());
    header.extend(libc::EV_CURRENT.to_le_bytes());
    // There are neither sections nor flags.
    header.extend(words(&[entry, HEADER_BYTES.into(), 0]));
    header.extend([0; 4]);
    header.extend([HEADER_BYTES, SEGMENT_BYTES, SEGMENT_COUNT, 0, 0, 0].map(u16::to_le_bytes).concat());
    header
}

fn segment(kind: u32, flags: u32, start: u64, end: u64, alignment: u64) -> Vec<u8> {
    let extent = words(&[start, start, start, end - start, end - start, alignment]);
    [&kind.to_le_bytes()[..], &flags.to_le_bytes(), &extent].concat()
}

fn words(values: &[u64]) -> Vec<u8> {
    values.iter().flat_map(|value| value.to_le_bytes()).collect()
}

/// The exported functions with their system calls. The others return 0, which turns the reports of coverage off.
const FUNCTIONS: [(&str, Option<i64>); 10] = [
    ("fuzz_json_data", Some(MESSAGE_CALL)),
    ("fuzz_json_data_unfilterable", Some(MESSAGE_CALL)),
    ("fuzz_get_random", Some(RANDOM_CALL)),
    ("fuzz_flush", None),
    ("init_coverage_module", None),
    ("notify_coverage", None),
    ("__sanitizer_cov_pcs_init", None),
    ("__sanitizer_cov_trace_pc_guard", None),
    ("__sanitizer_cov_trace_pc_guard_init", None),
    ("__sanitizer_cov_trace_pc_guard_internal", None),
];

/// `mov rdi, [rsp + 16]`
const LOAD_FIRST_ARGUMENT: &[u8] = &[0x48, 0x8B, 0x7C, 0x24, 0x10];
/// `mov edi, eax`
const PASS_RESULT: &[u8] = &[0x89, 0xC7];
/// `xor eax, eax`
const CLEAR_RESULT: &[u8] = &[0x31, 0xC0];
const RETURN: &[u8] = &[0xC3];

/// The fields `st_info`, `st_other` and `st_shndx`.
const DEFINED_GLOBAL_FUNCTION: [u8; 4] = [0x12, 0, 1, 0];
const HEADER_BYTES: u16 = 64;
const SEGMENT_BYTES: u16 = 56;
const SEGMENT_COUNT: u16 = 3;
const SYMBOL_BYTES: usize = 24;
const DT_HASH: u64 = 4;
const DT_STRTAB: u64 = 5;
const DT_SYMTAB: u64 = 6;
const DT_STRSZ: u64 = 10;
const DT_SYMENT: u64 = 11;
const DT_SONAME: u64 = 14;

// Linux has no calls near these numbers.
pub(super) const MESSAGE_CALL: i64 = 0x5_A000;
pub(super) const RANDOM_CALL: i64 = 0x5_A001;
pub(super) const STOP_FAULTS_CALL: i64 = 0x5_A002;
