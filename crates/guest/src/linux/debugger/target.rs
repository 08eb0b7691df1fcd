//! Describes a process in gdb's formats: its registers, and its files of code.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fmt::Write as _;
use std::os::unix::ffi::OsStrExt;

use object::LittleEndian as LE;
use object::elf::{self, FileHeader64};
use object::read::elf::{FileHeader, ProgramHeader};

use super::connection::hex;
use crate::linux::patch::map_file;
use crate::linux::wire::{MappedCode, Stop};

/// Files of the machine, each with the address that its offset 0 would have.
pub(super) type Libraries = BTreeSet<(Vec<u8>, u64)>;

pub(super) fn libraries(code: &[MappedCode]) -> Libraries {
    code.iter().map(|code| (code.path.clone(), code.base)).collect()
}

/// The executable is listed as a library too, so an execve(2) or another process only changes this list.
pub(super) fn library_list(libraries: &Libraries) -> String {
    let mut list = "<library-list-svr4 version=\"1.0\">".to_owned();
    for (path, base) in libraries {
        let Some((bias, dynamic)) = locate(path, *base) else { continue };
        let name = String::from_utf8_lossy(path).replace('&', "&amp;").replace('<', "&lt;");
        let name = name.replace('"', "&quot;").replace(char::is_control, "?");
        // `lm` only identifies the entry.
        let _ = write!(
            list,
            r#"<library name="{name}" lm="{base:#x}" lmid="0" l_addr="{bias:#x}" l_ld="{dynamic:#x}"/>"#
        );
    }
    list + "</library-list-svr4>"
}

/// The distance from the stated addresses of an ELF file to the true ones, and the address of its dynamic section.
fn locate(path: &[u8], base: u64) -> Option<(u64, u64)> {
    let file = map_file(OsStr::from_bytes(path).as_ref()).ok()?;
    let headers = FileHeader64::<LE>::parse(&*file).ok()?.program_headers(LE, &*file).ok()?;
    let code =
        headers.iter().find(|it| it.p_type(LE) == elf::PT_LOAD && it.p_flags(LE).contains(elf::PF_X))?;
    let bias = base.wrapping_add(code.p_offset(LE)).wrapping_sub(code.p_vaddr(LE));
    let dynamic = headers.iter().find(|it| it.p_type(LE) == elf::PT_DYNAMIC);
    Some((bias, dynamic.map_or(0, |it| bias.wrapping_add(it.p_vaddr(LE)))))
}

/// The reply to `g`, up to `mxcsr`. gdb shows an `x` as unavailable.
pub(super) fn registers(stop: &Stop) -> String {
    let unavailable = |count: usize| "xxxxxxxx".repeat(count);
    let saved = |offset: usize, length: usize| {
        stop.vectors.get(offset..offset + length).map_or_else(|| "00".repeat(length), hex)
    };
    let words = stop.registers.iter().chain([&stop.instruction_pointer]);
    let mut text: String = words.map(|word| hex(&word.to_le_bytes())).collect();
    text += &hex(&stop.flags.to_le_bytes()[..4]);
    // `cs`, `ss`, `ds`, `es`, `fs` and `gs`, as each 64-bit process has them.
    text.extend([0x33_u32, 0x2B, 0, 0, 0, 0].map(|selector| hex(&selector.to_le_bytes())));
    text.extend((0..8).map(|index| saved(ST_OFFSET + 16 * index, 10)));
    text + &unavailable(X87_CONTROL_COUNT) + &saved(XMM_OFFSET, 16 * 16) + &saved(MXCSR_OFFSET, 4)
}

/// gdb has numbers of its own. They differ from those of Linux for two signals of a crash.
pub(super) fn signal_number(signal: u8) -> u8 {
    match i32::from(signal) {
        libc::SIGBUS => 10,
        libc::SIGSYS => 12,
        _ => signal,
    }
}

pub(super) const DESCRIPTION: &str =
    "<target><architecture>i386:x86-64</architecture><osabi>GNU/Linux</osabi></target>";
// The layout of `fxsave`.
const MXCSR_OFFSET: usize = 24;
const ST_OFFSET: usize = 32;
const XMM_OFFSET: usize = 160;
const X87_CONTROL_COUNT: usize = 8;
