//! Connects the probes of a linked binary to counters, and appends the map of those.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::path::Path;

use addr2line::gimli::{Dwarf, EndianSlice, LittleEndian, SectionId};
use iced_x86::{Decoder, DecoderOptions, FlowControl, Instruction};
use object::read::elf::ElfFile64;
use object::{Object, ObjectSection, ObjectSymbol, SymbolKind};
use samestep_coverage::map::{self, BLOCKS_MAX, Map};

use crate::Result;
use crate::source::Sources;

type Elf<'a> = ElfFile64<'a, object::LittleEndian>;
type DebugInfo<'a> = addr2line::Context<EndianSlice<'a, LittleEndian>>;
/// The end and the symbol of each function, by its start.
type Functions = BTreeMap<u64, (u64, String)>;
/// The lines of a block, each after the index of its function in [`Sources`].
type Lines = Vec<(usize, u32)>;

/// Finds the lines of instructions.
struct Locator<'a> {
    context: DebugInfo<'a>,
    sources: &'a Sources,
    /// The results of [`Sources::lines`] so far.
    files: BTreeMap<String, Option<&'a BTreeMap<u32, usize>>>,
}

/// The blocks of all functions. Instances of a generic function share a block if it has the same lines in both.
#[derive(Default)]
struct Blocks {
    /// The index of each block, by its lines and by the number of earlier blocks of its instance with these lines.
    indices: BTreeMap<(Lines, usize), usize>,
    /// The index of the block of each probe that has one, by the address of the probe.
    probes: BTreeMap<u64, usize>,
}

/// A section of code in the file.
struct Code {
    address: u64,
    offsets: Range<usize>,
}

/// The assembly code that defines the probe. That of an executable also counts.
pub(crate) fn runtime_source(is_executable: bool) -> String {
    let runtime = format!(".set BLOCKS_MAX, {BLOCKS_MAX}\n{}", include_str!("runtime.s"));
    [include_str!("probe.s"), if is_executable { &runtime } else { "" }].concat()
}

/// Without `sources`, each function with a probe is under test. Reports name the files relative to `workspace`.
pub(crate) fn connect_probes(path: &Path, sources: Option<Sources>, workspace: &Path) -> Result<()> {
    let mut file = fs::read(path)?;
    let elf = Elf::parse(&*file).map_err(|error| error.to_string())?;
    let address =
        |name| elf.symbol_by_name(name).map(|it| it.address()).ok_or(format!("it has no symbol {name}"));
    let (probe, count) = (address("__sanitizer_cov_trace_pc"), address("samestep_cover_count")?);
    let (thunks, sink_pointer) = (address("samestep_cover_thunks")?, address("samestep_cover_process_sink")?);
    let (text, runtime) = (Code::find(&elf, ".text")?, Code::find(&elf, "samestep_probes")?);
    let probes = probe.map_or_default(|probe| text.calls_of(probe, &file));
    let (context, functions) = (debug_info(&elf)?, probed_functions(&elf, &probes));
    let sources = &sources.unwrap_or_else(|| sources_of_debug_info(&context, &functions, workspace));
    let mut locator = Locator { context, sources, files: BTreeMap::new() };
    let mut blocks = Blocks::default();
    for (&start, (end, _)) in &functions {
        if locator.is_under_test(start) {
            blocks.add_function(&file[text.offset(start)..text.offset(*end)], start, &probes, &mut locator);
        }
    }
    if blocks.indices.len() > BLOCKS_MAX {
        let count = blocks.indices.len();
        return Err(format!(
            "it has {count} blocks, and the limit is {BLOCKS_MAX}: select fewer packages with --package"
        )
        .into());
    }
    let thunk = |index: usize| thunks + index as u64 * THUNK_BYTES;
    for probe in probes {
        let call = blocks.probes.get(&probe).map(|index| branch(CALL, probe, thunk(*index))).transpose()?;
        text.write(&mut file, probe, &call.unwrap_or(NOP));
    }
    for index in 0..blocks.indices.len() {
        let load = [&[MOVE_TO_EDI][..], &u32::try_from(index)?.to_le_bytes()].concat();
        runtime.write(
            &mut file,
            thunk(index),
            &[&load[..], &branch(JUMP, thunk(index) + 5, count)?].concat(),
        );
    }
    file.extend(blocks.into_map(sources).encode(sink_pointer));
    Ok(fs::write(path, file)?)
}

fn debug_info<'a>(elf: &Elf<'a>) -> Result<DebugInfo<'a>> {
    let load = |id: SectionId| {
        let data = elf.section_by_name(id.name()).map(|section| section.uncompressed_data()).transpose();
        match data {
            Ok(None) => Ok(EndianSlice::new(&[], LittleEndian)),
            Ok(Some(Cow::Borrowed(bytes))) => Ok(EndianSlice::new(bytes, LittleEndian)),
            _ => Err(format!(
                "its section {} is compressed: link it without `--compress-debug-sections`",
                id.name()
            )),
        }
    };
    Ok(DebugInfo::from_dwarf(Dwarf::load(load)?).map_err(|error| error.to_string())?)
}

fn probed_functions(elf: &Elf<'_>, probes: &BTreeSet<u64>) -> Functions {
    // The glue that drops a future has the lines of its function, but runs none of them.
    let is_glue = |name: &str| name.contains("3ptr9drop_glue") || name.contains("3ptr13drop_in_place");
    let symbols = elf.symbols().filter(|it| it.kind() == SymbolKind::Text);
    let functions = symbols.filter_map(|symbol| {
        let (start, end) = (symbol.address(), symbol.address() + symbol.size());
        probes.range(start..end).next()?;
        Some((start, (end, symbol.name().ok().filter(|name| !is_glue(name))?.to_owned())))
    });
    functions.collect()
}

/// The functions of C have no generics and no closures, so its symbols and their lines describe them.
fn sources_of_debug_info(context: &DebugInfo<'_>, functions: &Functions, workspace: &Path) -> Sources {
    let describe = |(&start, (end, name)): (&u64, &(u64, String))| {
        let locations = context.find_location_range(start, *end).ok()?;
        let locations: Vec<_> = locations.filter_map(|(_, _, it)| it.file.zip(it.line)).collect();
        let path = locations.first()?.0;
        let lines = locations.iter().filter(|(file, _)| *file == path).map(|(_, line)| *line);
        Some((path.to_owned(), name.clone(), lines.collect()))
    };
    Sources::of_symbols(functions.iter().filter_map(describe), workspace)
}

impl Blocks {
    fn add_function(&mut self, code: &[u8], start: u64, probes: &BTreeSet<u64>, locator: &mut Locator<'_>) {
        let mut repetitions = BTreeMap::<Lines, usize>::new();
        for range in split_blocks(code, start, probes) {
            let lines = locator.lines(&range);
            if !lines.is_empty() {
                let repetition =
                    *repetitions.entry(lines.clone()).and_modify(|count| *count += 1).or_default();
                let next = self.indices.len();
                self.probes.insert(range.start, *self.indices.entry((lines, repetition)).or_insert(next));
            }
        }
    }

    fn into_map(self, sources: &Sources) -> Map {
        let mut blocks = vec![Vec::new(); self.indices.len()];
        self.indices.into_iter().for_each(|((lines, _), index)| blocks[index] = lines);
        let linked: BTreeSet<usize> = blocks.iter().flatten().map(|(function, _)| *function).collect();
        let (mut functions, mut indices) = (Vec::new(), BTreeMap::new());
        for (index, (file, function)) in sources.functions.iter().enumerate() {
            let is_linked = linked.contains(&index);
            if is_linked || !function.is_conditional {
                indices.insert(index, functions.len());
                functions.push(map::Function {
                    name: function.name.clone(),
                    file: file.clone(),
                    line: function.line,
                    is_test: function.is_test,
                    unlinked_lines: function.lines.keys().copied().filter(|_| !is_linked).collect(),
                });
            }
        }
        blocks.iter_mut().flatten().for_each(|(function, _)| *function = indices[function]);
        Map { functions, blocks }
    }
}

/// The addresses from each probe of a function to the next jump, target of a jump, or probe.
fn split_blocks(code: &[u8], start: u64, probes: &BTreeSet<u64>) -> Vec<Range<u64>> {
    let instructions: Vec<Instruction> =
        Decoder::with_ip(64, code, start, DecoderOptions::NONE).into_iter().collect();
    let mut ends = BTreeSet::from([start + code.len() as u64]);
    for instruction in &instructions {
        if probes.contains(&instruction.ip()) {
            ends.insert(instruction.ip());
        } else if !matches!(
            instruction.flow_control(),
            FlowControl::Next | FlowControl::Call | FlowControl::IndirectCall
        ) {
            ends.extend([instruction.next_ip(), instruction.near_branch_target()]);
        }
    }
    let starts = instructions.iter().map(Instruction::ip).filter(|address| probes.contains(address));
    starts.filter_map(|start| Some(start..*ends.range(start + 1..).next()?)).collect()
}

impl<'a> Locator<'a> {
    /// Whether the function that begins at `address` is in a selected file.
    fn is_under_test(&mut self, address: u64) -> bool {
        let file =
            self.context.find_location(address).ok().flatten().and_then(|it| it.file).map(str::to_owned);
        file.is_some_and(|file| self.file(&file).is_some())
    }

    /// The lines of a block, including those from which inlined code was called.
    fn lines(&mut self, block: &Range<u64>) -> Lines {
        let mut locations = Vec::new();
        for (address, ..) in self.context.find_location_range(block.start, block.end).into_iter().flatten() {
            let Ok(mut frames) = self.context.find_frames(address.max(block.start)).skip_all_loads() else {
                continue;
            };
            while let Ok(Some(frame)) = frames.next() {
                locations
                    .extend(frame.location.and_then(|it| Some((it.file?.to_owned(), it.line?, it.column))));
            }
        }
        let mut lines = Lines::new();
        for (file, line, column) in locations {
            let sources = self.sources;
            let counts = |index: &&usize| column.unwrap_or(0) >= sources.functions[**index].1.lines[&line];
            let function = self.file(&file).and_then(|lines| lines.get(&line)).filter(counts);
            if let Some(entry) = function.map(|function| (*function, line)).filter(|it| !lines.contains(it)) {
                lines.push(entry);
            }
        }
        lines
    }

    fn file(&mut self, path: &str) -> Option<&'a BTreeMap<u32, usize>> {
        if !self.files.contains_key(path) {
            self.files.insert(path.to_owned(), self.sources.lines(path));
        }
        self.files[path]
    }
}

impl Code {
    fn find(elf: &Elf<'_>, name: &str) -> Result<Self> {
        let section = elf.section_by_name(name).ok_or(format!("it has no section {name}"))?;
        let (start, length) = section.file_range().ok_or(format!("its section {name} is empty"))?;
        Ok(Self { address: section.address(), offsets: start.try_into()?..(start + length).try_into()? })
    }

    fn offset(&self, address: u64) -> usize {
        self.offsets.start + usize::try_from(address - self.address).expect("the section must fit in memory")
    }

    /// The addresses of the direct calls of `target`. Other bytes match all 40 bits of such a call only by a rare chance.
    fn calls_of(&self, target: u64, file: &[u8]) -> BTreeSet<u64> {
        let code = &file[self.offsets.clone()];
        let call = |offset: usize| {
            let distance = i32::from_le_bytes(*code[offset + 1..].first_chunk()?);
            let address = self.address + offset as u64;
            Some(address).filter(|it| (it + 5).wrapping_add_signed(distance.into()) == target)
        };
        memchr::memchr_iter(CALL, code).filter_map(call).collect()
    }

    fn write(&self, file: &mut [u8], address: u64, bytes: &[u8]) {
        file[self.offset(address)..][..bytes.len()].copy_from_slice(bytes);
    }
}

/// A call or a jump at the address `from`.
fn branch(opcode: u8, from: u64, to: u64) -> Result<[u8; 5]> {
    let [a, b, c, d] = i32::try_from(to.wrapping_sub(from + 5).cast_signed())?.to_le_bytes();
    Ok([opcode, a, b, c, d])
}

const CALL: u8 = 0xE8;
const JUMP: u8 = 0xE9;
const MOVE_TO_EDI: u8 = 0xBF;
const NOP: [u8; 5] = [0x0F, 0x1F, 0x44, 0, 0];
const THUNK_BYTES: u64 = 10;
