//! Maps an ELF file and its dynamic linker, and builds the first stack. See elf(5) and the System V ABI for x86-64.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use memmap2::Mmap;
use object::LittleEndian as LE;
use object::elf::{self, FileHeader64, ProgramHeader64};
use object::read::elf::{FileHeader, ProgramHeader};
use samestep_coverage::llvm::Instrumented;
use samestep_coverage::map::Footer;

use crate::linux::kernel::{AddressSpace, Credentials, STACK_BYTES, Source};
use crate::linux::patch::sanitizer::Sanitizer;
use crate::linux::process::{PAGE_BYTES, with_kernel};
use crate::linux::sys::calls::arguments::Ptr;
use crate::linux::sys::calls::{errno, memory};
use crate::linux::sys::machine::memory::{Request, pages};
use crate::linux::sys::machine::{counters, vdso};
use crate::linux::wire::Errno;

/// The arguments of execve(2).
pub(super) struct Launch {
    pub(super) path: Vec<u8>,
    pub(super) arguments: Vec<Vec<u8>>,
    pub(super) environment: Vec<Vec<u8>>,
}

/// An ELF file that can be loaded.
pub(super) struct Elf {
    file: Arc<File>,
    pub(super) source: Source,
    header: FileHeader64<LE>,
    segments: Vec<ProgramHeader64<LE>>,
    /// The path of its dynamic linker.
    pub(super) linker: Option<Vec<u8>>,
    pub(super) sanitizer: Option<Sanitizer>,
    is_instrumented: bool,
}

impl Elf {
    /// Whether the file has the bytes of `text` anywhere.
    pub(super) fn contains(&self, text: &str) -> Result<bool, Errno> {
        // SAFETY: as in `parse`.
        let bytes = unsafe { Mmap::map(&*self.file) }.map_err(errno)?;
        // SAFETY: each pointer has the length of its slice.
        let found =
            unsafe { libc::memmem(bytes.as_ptr().cast(), bytes.len(), text.as_ptr().cast(), text.len()) };
        Ok(!found.is_null())
    }

    /// Connects its counters of coverage, after it was loaded. A report needs the file, so it must be one of the machine.
    pub(super) fn attach_counters(&self) {
        let Some(path) = self.source.on_machine.as_ref().filter(|_| self.is_instrumented) else { return };
        // SAFETY: as in `parse`.
        if let Ok(bytes) = unsafe { Mmap::map(&*self.file) } {
            counters::attach_executable(&bytes, path, self.bias(self.base()));
        }
    }

    /// The error says why the file cannot be run.
    pub(super) fn parse(file: Arc<File>, source: Source) -> Result<Self, String> {
        // SAFETY: if another process truncates the file meanwhile, this process ends, as one that runs the file would.
        let bytes = unsafe { Mmap::map(&*file) }.map_err(|error| error.to_string())?;
        let truncated = |_| format!("the ELF file is truncated or corrupt: it has {} bytes", bytes.len());
        match bytes[..] {
            [0x7F, b'E', b'L', b'F', class, order, ..] if (class, order) != (2, 1) => {
                return Err(OTHER_ARCHITECTURE.to_owned());
            }
            [0x7F, b'E', b'L', b'F', ..] => {}
            _ => return Err("it is neither an ELF file nor a script that begins with `#!`".to_owned()),
        }
        let header = *FileHeader64::<LE>::parse(&*bytes).map_err(truncated)?;
        if header.e_machine(LE) != elf::EM_X86_64 {
            return Err(OTHER_ARCHITECTURE.to_owned());
        }
        let all = header.program_headers(LE, &*bytes).map_err(truncated)?;
        let linker = all
            .iter()
            .find_map(|it| it.interpreter(LE, &*bytes).transpose())
            .transpose()
            .map_err(truncated)?;
        let segments: Vec<_> = all.iter().filter(|it| it.p_type(LE) == elf::PT_LOAD).copied().collect();
        if segments.iter().any(|segment| segment.data(LE, &*bytes).is_err()) {
            return Err(format!("the ELF file is truncated or corrupt: it has {} bytes", bytes.len()));
        }
        let is_valid = |segment: &ProgramHeader64<LE>| {
            segment.p_filesz(LE) <= segment.p_memsz(LE)
                && segment.p_vaddr(LE).saturating_add(segment.p_memsz(LE)) < IMAGE_BYTES_MAX
                && segment.p_vaddr(LE) % PAGE_BYTES == segment.p_offset(LE) % PAGE_BYTES
        };
        if ![elf::ET_EXEC, elf::ET_DYN].contains(&header.e_type(LE))
            || header.e_entry(LE) == 0
            || !segments.iter().all(is_valid)
        {
            return Err("the ELF file is no executable".to_owned());
        }
        let sanitizer = Sanitizer::of_executable(&bytes);
        let is_instrumented = Footer::parse(&bytes).is_some() || Instrumented::parse(&bytes).is_some();
        Ok(Self {
            linker: linker.map(<[u8]>::to_vec),
            sanitizer,
            is_instrumented,
            file,
            source,
            header,
            segments,
        })
    }

    /// Its first address, if it is a position-independent program.
    pub(super) fn base(&self) -> u64 {
        address_gap()
            + if self.sanitizer == Some(Sanitizer::Address) { BASE_ABOVE_SHADOW } else { PROGRAM_BASE }
    }

    /// The distance from the stated addresses to the true ones, if a position-independent file begins at `base`.
    pub(super) fn bias(&self, base: u64) -> u64 {
        if self.header.e_type(LE) == elf::ET_DYN { base } else { 0 }
    }

    /// Returns the address of the entry point.
    fn map(&self, base: u64) -> Result<u64, Errno> {
        for segment in &self.segments {
            let (address, flags) = (self.bias(base) + segment.p_vaddr(LE), segment.p_flags(LE));
            let bits =
                [(elf::PF_R, libc::PROT_READ), (elf::PF_W, libc::PROT_WRITE), (elf::PF_X, libc::PROT_EXEC)];
            let protection =
                bits.into_iter().filter(|(flag, _)| flags.contains(*flag)).map(|(_, bit)| bit).sum();
            let (start, filled) = (address - address % PAGE_BYTES, address + segment.p_filesz(LE));
            let (offset, end) =
                (segment.p_offset(LE) - address % PAGE_BYTES, pages(0, address + segment.p_memsz(LE)).end);
            // If zeros follow the file's bytes, the page in which they meet is a copy.
            let has_zeros = segment.p_memsz(LE) > segment.p_filesz(LE);
            let copied = if has_zeros { filled - filled % PAGE_BYTES } else { end };
            if copied > start {
                let (flags, descriptor) = (libc::MAP_PRIVATE | libc::MAP_FIXED, self.file.as_raw_fd());
                let request =
                    Request { flags, descriptor, offset, ..Request::zeros(start..copied, protection) };
                memory::map(request, Some(self.source.clone()), None)?;
            }
            if has_zeros {
                memory::map(Request::zeros(copied..end, protection | libc::PROT_WRITE), None, None)?;
                Ptr::checked(copied).with_buffer((filled - copied) as usize, |page| {
                    self.file.read_exact_at(page, offset + copied - start).map_err(errno)
                })?;
            }
        }
        Ok(self.bias(base).wrapping_add(self.header.e_entry(LE)))
    }

    /// The stated address of the program headers.
    fn headers_address(&self) -> u64 {
        let offset = self.header.e_phoff(LE);
        let address = |segment: &ProgramHeader64<LE>| {
            let distance =
                offset.checked_sub(segment.p_offset(LE)).filter(|it| *it < segment.p_filesz(LE))?;
            Some(segment.p_vaddr(LE) + distance)
        };
        self.segments.iter().find_map(address).unwrap_or(0)
    }
}

/// Fills the empty memory of the running process. Returns its first instruction pointer and stack pointer.
pub(super) fn load(program: &Elf, linker: Option<&Elf>, launch: &Launch) -> Result<(u64, u64), Errno> {
    let (base, stack_end) = (program.base(), STACK_END - address_gap());
    let entry = program.map(base)?;
    let start = linker.map_or(Ok(entry), |linker| linker.map(LINKER_BASE))?;
    let stack = Request::zeros(stack_end - STACK_BYTES as u64..stack_end, libc::PROT_READ | libc::PROT_WRITE);
    memory::map(stack, Some(Source { name: b"[stack]"[..].into(), ..Source::default() }), None)?;

    let mut random = [0; 16];
    with_kernel(|kernel| kernel.node.fill_random(&mut random));
    let texts = launch.arguments.iter().chain(&launch.environment).map(Vec::as_slice);
    let texts: Vec<&[u8]> = texts.chain([&launch.path[..], b"x86_64", &random]).collect();
    let bytes = [texts.join(&0), vec![0]].concat();
    // Whole pages, so that the length of a checkout's path moves no frame of the program.
    let first = stack_end - pages(0, bytes.len() as u64).end;
    Ptr::checked(first).write_bytes(&bytes, bytes.len())?;
    let mut addresses =
        texts.iter().scan(first, |next, text| Some(std::mem::replace(next, *next + text.len() as u64 + 1)));

    let mut words = vec![launch.arguments.len() as u64];
    for count in [launch.arguments.len(), launch.environment.len()] {
        words.extend(addresses.by_ref().take(count).chain([0]));
    }
    let Credentials { user, group, .. } = with_kernel(|kernel| kernel.process.credentials.clone());
    let vector = [libc::AT_EXECFN, libc::AT_PLATFORM, libc::AT_RANDOM].into_iter().zip(addresses).chain([
        (libc::AT_PHDR, program.bias(base) + program.headers_address()),
        (libc::AT_PHENT, size_of::<ProgramHeader64<LE>>() as u64),
        (libc::AT_PHNUM, program.header.e_phnum(LE).into()),
        (libc::AT_ENTRY, entry),
        (libc::AT_BASE, linker.map_or(0, |linker| linker.bias(LINKER_BASE))),
        (libc::AT_SYSINFO_EHDR, vdso::ADDRESS),
        (libc::AT_PAGESZ, PAGE_BYTES),
        (libc::AT_CLKTCK, 100),
        (libc::AT_UID, user.real.into()),
        (libc::AT_EUID, user.effective.into()),
        (libc::AT_GID, group.real.into()),
        (libc::AT_EGID, group.effective.into()),
        (libc::AT_SECURE, (user.real != user.effective || group.real != group.effective).into()),
        (libc::AT_NULL, 0),
    ]);
    words.extend(vector.flat_map(<[u64; 2]>::from));
    let words: Vec<u8> = words.into_iter().flat_map(u64::to_ne_bytes).collect();
    let stack_pointer = (first - words.len() as u64) & !15;
    Ptr::checked(stack_pointer).write_bytes(&words, words.len())?;
    Ok((start, stack_pointer))
}

fn address_gap() -> u64 {
    with_kernel(|kernel| kernel.node.identity.address_gap())
}

const PROGRAM_BASE: u64 = 0x1000_0000_0000;
/// The shadow memory of AddressSanitizer ends 2 GiB above [`PROGRAM_BASE`].
const BASE_ABOVE_SHADOW: u64 = 0x1010_0000_0000;
const LINKER_BASE: u64 = 0x1E00_0000_0000;
const STACK_END: u64 = AddressSpace::ALL.end - (1 << 30);
const IMAGE_BYTES_MAX: u64 = 1 << 39;
const OTHER_ARCHITECTURE: &str = "the ELF file is for another architecture than x86-64";
