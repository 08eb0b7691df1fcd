//! The frames of an executable's thread, from a copy of its stack and the files of its code.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use addr2line::gimli::{
    self, BaseAddresses, CfaRule, EhFrame, EhFrameHdr, EndianSlice, RegisterRule, UnwindContext,
    UnwindSection, X86_64,
};
use object::read::elf::ElfFile64;
use object::{LittleEndian, Object, ObjectSection, ObjectSegment, ObjectSymbol};

use super::Frame;
use crate::linux::execution::inputs::{self, Inspected};
use crate::linux::patch::go::GoTable;
use crate::linux::patch::map_file;
use crate::linux::wire::StackCopy;

type Reader = EndianSlice<'static, gimli::LittleEndian>;

/// An ELF file. It stays mapped until the test process ends, as its own debug information does.
struct Module {
    file: Arc<Inspected>,
    elf: ElfFile64<'static, LittleEndian>,
    go: Option<GoTable<'static>>,
    lines: Option<addr2line::Context<Reader>>,
}

#[derive(Clone, Copy)]
struct Registers {
    instruction: u64,
    stack: u64,
    frame: u64,
}

/// The functions of a stack, inlined ones included. Paths below `directory` are relative to it.
pub(super) fn frames(stack: &StackCopy, directory: &Path) -> impl Iterator<Item = Frame> {
    walk(stack).into_iter().flat_map(|(module, address)| module.describe(address, directory))
}

/// The addresses of a stack's calls, each as its file states it.
pub(super) fn addresses(stack: &StackCopy) -> Vec<u64> {
    walk(stack).into_iter().map(|(_, address)| address).collect()
}

fn walk(stack: &StackCopy) -> Vec<(Rc<Module>, u64)> {
    let locate = |address: u64| {
        let code = stack.code.iter().find(|code| code.memory.contains(&address))?;
        let module = Module::open(&code.path)?;
        let address = module.address_of(address.wrapping_sub(code.base))?;
        Some((module, address))
    };
    let read = |address: u64| {
        let offset = usize::try_from(address.checked_sub(stack.stack_pointer)?).ok()?;
        Some(u64::from_le_bytes(*stack.bytes.get(offset..)?.first_chunk()?))
    };
    let first = Registers {
        instruction: stack.instruction_pointer,
        stack: stack.stack_pointer,
        frame: stack.frame_pointer,
    };
    let (mut calls, mut next) = (Vec::new(), Some(first));
    while let Some(registers) = next.filter(|_| calls.len() < FRAMES_MAX)
        && let Some((module, address)) = locate(registers.instruction)
    {
        // The unwind entry of glibc's `clone` ends before its instruction `syscall`, which has two bytes.
        let before_call =
            || module.caller(address.checked_sub(3).filter(|_| calls.is_empty())?, registers, read);
        next = module
            .caller(address, registers, read)
            .or_else(before_call)
            .or_else(|| module.caller_in_go(registers, read));
        calls.push((module, address));
    }
    calls
}

impl Module {
    fn open(path: &[u8]) -> Option<Rc<Self>> {
        thread_local! {
            static MODULES: RefCell<BTreeMap<Vec<u8>, Rc<Module>>> = const { RefCell::new(BTreeMap::new()) };
        }
        let file = inputs::inspect(path);
        if let Some(known) =
            MODULES.with_borrow(|all| all.get(path).filter(|it| Arc::ptr_eq(&it.file, &file)).cloned())
        {
            return Some(known);
        }
        let bytes: &'static [u8] = Box::leak(Box::new(map_file(OsStr::from_bytes(path).as_ref()).ok()?));
        let elf = ElfFile64::parse(bytes).ok()?;
        let mut module = Self { file, go: GoTable::find(&elf), elf, lines: None };
        let dwarf = gimli::Dwarf::load(|id| Ok::<_, ()>(module.section(id.name()).1)).ok()?;
        module.lines = addr2line::Context::from_dwarf(dwarf).ok();
        let module = Rc::new(module);
        MODULES.with_borrow_mut(|all| all.insert(path.to_vec(), Rc::clone(&module)));
        Some(module)
    }

    /// The address and the bytes of a section. A missing or compressed one is empty.
    fn section(&self, name: &str) -> (u64, Reader) {
        let is_plain = |section: &object::read::elf::ElfSection64<'_, '_, LittleEndian>| {
            section.compressed_file_range().is_ok_and(|range| range.format == object::CompressionFormat::None)
        };
        let section = self.elf.section_by_name(name).filter(is_plain);
        let (address, bytes) =
            section.and_then(|it| Some((it.address(), it.data().ok()?))).unwrap_or_default();
        (address, Reader::new(bytes, gimli::LittleEndian))
    }

    /// The stated address of an offset in the file.
    fn address_of(&self, offset: u64) -> Option<u64> {
        self.elf.segments().find_map(|segment| {
            let (start, length) = segment.file_range();
            offset.checked_sub(start).filter(|it| *it < length).map(|distance| segment.address() + distance)
        })
    }

    /// The registers at the call of the function that contains `address`.
    fn caller(
        &self,
        address: u64,
        registers: Registers,
        read: impl Fn(u64) -> Option<u64>,
    ) -> Option<Registers> {
        let [(index_address, index), (entries_address, entries)] =
            [".eh_frame_hdr", ".eh_frame"].map(|name| self.section(name));
        let bases = BaseAddresses::default().set_eh_frame_hdr(index_address).set_eh_frame(entries_address);
        let index = EhFrameHdr::from(index).parse(&bases, 8).ok();
        let entries = EhFrame::from(entries);
        // Static executables have no index.
        let entry = match index.as_ref().and_then(gimli::ParsedEhFrameHdr::table) {
            Some(table) => table.fde_for_address(&entries, &bases, address, EhFrame::cie_from_offset),
            None => entries.fde_for_address(&bases, address, EhFrame::cie_from_offset),
        };
        let mut context = UnwindContext::new();
        let row = entry.ok()?.unwind_info_for_address(&entries, &bases, &mut context, address).ok()?;
        let stack = match *row.cfa() {
            CfaRule::RegisterAndOffset { register: X86_64::RSP, offset } => {
                registers.stack.checked_add_signed(offset)
            }
            CfaRule::RegisterAndOffset { register: X86_64::RBP, offset } => {
                registers.frame.checked_add_signed(offset)
            }
            _ => None,
        }?;
        let saved = |register| match row.register(register)? {
            RegisterRule::Offset(offset) => read(stack.checked_add_signed(offset)?),
            _ => None,
        };
        // A return address may already belong to the next line.
        let instruction = saved(X86_64::RA)?.checked_sub(1)?;
        Some(Registers { instruction, stack, frame: saved(X86_64::RBP).unwrap_or(registers.frame) })
    }

    /// Go has no unwind entries, but frame pointers. They skip the caller of a function without a frame.
    fn caller_in_go(
        &self,
        Registers { frame, .. }: Registers,
        read: impl Fn(u64) -> Option<u64>,
    ) -> Option<Registers> {
        let outer = self.go.and_then(|_| read(frame))?;
        Some(Registers { instruction: read(frame + 8)?.checked_sub(1)?, stack: frame + 16, frame: outer })
    }

    fn describe(&self, address: u64, directory: &Path) -> Vec<Frame> {
        let symbol = || {
            let mut symbols = self.elf.symbols().chain(self.elf.dynamic_symbols());
            symbols.find(|symbol| address.wrapping_sub(symbol.address()) < symbol.size())?.name().ok()
        };
        let new = |name: Option<&str>, location: Option<addr2line::Location<'_>>| {
            let name = name.map(str::to_owned).or_else(|| symbol().map(str::to_owned));
            let function = name
                // The demangler takes a short name in C for a type.
                .map_or_default(|name| {
                    if name.starts_with('_') {
                        format!("{:#}", backtrace::SymbolName::new(name.as_bytes()))
                    } else {
                        name
                    }
                });
            let line = location.and_then(|it| Some((Path::new(it.file?), it.line?, it.column)));
            Frame::new(function, line, directory).within(&self.file.name(), address)
        };
        let mut frames = Vec::new();
        if let Some(Ok(mut inlined)) =
            self.lines.as_ref().map(|lines| lines.find_frames(address).skip_all_loads())
        {
            while let Ok(Some(frame)) = inlined.next() {
                frames.push(new(
                    frame.function.as_ref().and_then(|it| it.raw_name().ok()).as_deref(),
                    frame.location,
                ));
            }
        }
        if frames.is_empty() {
            frames.push(self.describe_go(address, directory).unwrap_or_else(|| new(None, None)));
        }
        frames
    }

    /// Go compresses or strips its debug information, but keeps a table of its own.
    fn describe_go(&self, address: u64, directory: &Path) -> Option<Frame> {
        let table = self.go?;
        let function = table.function_at(address)?;
        // The code of a lock or an atomic is inlined. The line of its call comes just before it.
        let mut earlier = (function.addresses.start..=address)
            .rev()
            .take(INLINED_BYTES_MAX)
            .filter_map(|at| table.line(&function, at));
        let own =
            earlier.find(|(file, _)| !file.contains("/src/sync/") && !file.contains("/src/internal/sync/"));
        let line =
            own.or_else(|| table.line(&function, address)).map(|(file, line)| (Path::new(file), line, None));
        Some(Frame::new(function.name.to_owned(), line, directory).within(&self.file.name(), address))
    }
}

const INLINED_BYTES_MAX: usize = 64;
const FRAMES_MAX: usize = 256;
