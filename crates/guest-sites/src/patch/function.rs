//! The sites of one function, and the instructions that their stubs take over.

use std::collections::BTreeSet;
use std::ops::Range;

use iced_x86::{Decoder, DecoderOptions, FlowControl, Instruction, Mnemonic, OpKind, Register};

use super::binary::Binary;
use super::counters::Counters;
use super::stub::JUMP_BYTES;
use super::{Group, Kind, Site, polling};

/// A site in the file.
#[derive(Debug)]
pub(super) struct Found<'a> {
    pub(super) kind: Kind,
    /// The instruction of the site, and those after it that make space for a jump.
    pub(super) instructions: Vec<Instruction>,
    /// The bytes of `instructions`.
    pub(super) code: &'a [u8],
}

/// A function, decoded for the sites of one group.
pub(super) struct Function<'a> {
    group: Group,
    code: &'a [u8],
    instructions: Vec<Instruction>,
    pub(super) counters: Counters,
    /// The addresses that a jump may lead to. `None` if they are unknown.
    targets: Option<BTreeSet<u64>>,
}

impl<'a> Function<'a> {
    /// Returns `None` if the range has anything but instructions.
    pub(super) fn decode(binary: &Binary<'a>, range: &Range<u64>, group: Group) -> Option<Self> {
        let function = Self::new(binary.text.range(range), range.start, group, |address| {
            binary.constants.from(address)
        })?;
        Some(Self { counters: binary.counters.clone(), ..function })
    }

    /// Decodes `code` at `start`. `constants` returns the read-only data from an address on.
    pub(super) fn new(
        code: &'a [u8],
        start: u64,
        group: Group,
        constants: impl Fn(u64) -> &'a [u8],
    ) -> Option<Self> {
        let instructions: Vec<_> =
            Decoder::with_ip(64, code, start, DecoderOptions::NONE).into_iter().collect();
        if instructions.is_empty() || instructions.iter().any(Instruction::is_invalid) {
            return None;
        }
        let targets = match group {
            // Such a site displaces no other instruction.
            Group::Machine => None,
            Group::Threads => jump_targets(&instructions, &(start..start + code.len() as u64), constants),
        };
        Some(Self { group, code, instructions, counters: Counters::default(), targets })
    }

    /// The site at the start of the function.
    pub(super) fn entry(&self) -> Found<'a> {
        self.found(Kind::Function, 0, self.displaced_count(0, &[]))
    }

    pub(super) fn sites(&self) -> Vec<Found<'a>> {
        match self.group {
            Group::Machine => self.machine_sites(),
            Group::Threads => self.thread_sites(),
        }
    }

    fn machine_sites(&self) -> Vec<Found<'a>> {
        let mut sites = Vec::new();
        for (index, instruction) in self.instructions.iter().enumerate() {
            if let Some(kind) = kind_of(instruction).filter(|kind| is_machine(*kind)) {
                sites.push(self.found(kind, index, 1));
            }
        }
        sites
    }

    fn thread_sites(&self) -> Vec<Found<'a>> {
        let mut kinds: Vec<_> =
            self.instructions.iter().map(|it| kind_of(it).filter(|_| !self.counters.has(it))).collect();
        for (end, jump) in self.instructions.iter().enumerate() {
            if (jump.is_jcc_short() || jump.is_jmp_short())
                && let Ok(start) =
                    self.instructions[..end].binary_search_by_key(&jump.near_branch_target(), Instruction::ip)
                && !leaves_at_once(&self.instructions[start..end])
            {
                self.watch_loop(start..end, &mut kinds);
            }
        }
        for index in 0..kinds.len() {
            if kinds[index] == Some(Kind::Pause) && !self.has_space(index, &kinds) {
                self.move_pause(index, &mut kinds);
            }
        }
        let site = |(index, kind): (usize, &Option<Kind>)| {
            let kind = kind.filter(|kind| !is_machine(*kind))?;
            Some(self.found(kind, index, self.displaced_count(index, &kinds)))
        };
        kinds.iter().enumerate().filter_map(site).collect()
    }

    /// Adds a permanent site to a loop that may spin, so that the kernel can detect the spin. `body` excludes the jump back.
    ///
    /// A site without space for a jump traps in each iteration, so such a site stays only as the last resort.
    fn watch_loop(&self, body: Range<usize>, kinds: &mut [Option<Kind>]) {
        let code = self.instructions[body.clone()].iter().filter(|it| !self.counters.has(it));
        let code = &code.copied().collect::<Vec<_>>();
        let is_short_atomic =
            |index: &usize| kinds[*index] == Some(Kind::Atomic) && !self.has_space(*index, kinds);
        let short_atomics: Vec<usize> = body.clone().filter(is_short_atomic).collect();
        let is_polling = kinds[body.clone()].iter().all(Option::is_none)
            && polling::is_polling(code, &self.instructions[body.end]);
        if short_atomics.is_empty() && !is_polling {
            if kinds[body.clone()].iter().all(Option::is_none)
                && polling::polls_through_call(code, &self.instructions[body.end])
            {
                // The comparison follows the call, so no frame returns into the middle of its jump.
                kinds[body.end - 1] = Some(Kind::CallPoll);
            }
            return;
        }
        let places = self.run_in_each_iteration(body);
        let is_watcher = |index: &usize| matches!(kinds[*index], Some(Kind::Atomic | Kind::Poll));
        if places.iter().copied().filter(is_watcher).any(|index| self.has_space(index, kinds)) {
            return;
        }
        let is_free = |index: &&usize| !self.is_taken(**index, kinds) && self.has_space(**index, kinds);
        // A loop with a call may just as well iterate over a collection.
        let is_tight = is_polling && code.iter().all(|it| it.mnemonic() != Mnemonic::Call);
        match places.iter().find(is_free).or(places.first().filter(|_| is_tight)) {
            Some(&place) => kinds[place] = Some(Kind::Poll),
            None => short_atomics.into_iter().for_each(|index| kinds[index] = Some(Kind::Retry)),
        }
    }

    /// Moves the site of a `pause` without space for a jump to the instructions that lead to it, if those have space.
    /// Such a site may also count the pass that leaves the loop, which only adds a point of preemption.
    fn move_pause(&self, pause: usize, kinds: &mut [Option<Kind>]) {
        let mut moved = kinds.to_vec();
        moved[pause] = None;
        if self.add_pause_before(pause, PAUSE_DISTANCE_MAX, &mut moved) {
            kinds.copy_from_slice(&moved);
        }
    }

    /// Adds a site on each path to an instruction, at most `distance` instructions before it. Returns whether that worked.
    fn add_pause_before(&self, index: usize, distance: usize, kinds: &mut [Option<Kind>]) -> bool {
        use FlowControl::{IndirectBranch, Return, UnconditionalBranch};
        let address = self.instructions[index].ip();
        let is_jump = |it: &Instruction| it.is_jcc_short_or_near() || it.is_jmp_short_or_near();
        let leads_here = |(other, it): &(usize, &Instruction)| {
            (other + 1 == index
                && !matches!(it.flow_control(), UnconditionalBranch | IndirectBranch | Return))
                || (is_jump(it) && it.near_branch_target() == address)
        };
        let mut sources = self.instructions.iter().enumerate().filter(leads_here).peekable();
        distance > 0
            && sources.peek().is_some()
            && sources.all(|(source, it)| {
                if self.is_taken(source, kinds) || !(is_jump(it) || it.flow_control() == FlowControl::Next) {
                    return false;
                }
                if self.has_space(source, kinds) {
                    kinds[source] = Some(Kind::Pause);
                    return true;
                }
                self.add_pause_before(source, distance - 1, kinds)
            })
    }

    /// The instructions before a loop's first branch and from its last jump target on, if a stub can begin with them.
    fn run_in_each_iteration(&self, body: Range<usize>) -> Vec<usize> {
        use FlowControl::{Call, IndirectCall, Next};
        let flow = |index: usize| self.instructions[index].flow_control();
        let first_branch = body.clone().find(|index| !matches!(flow(*index), Next | Call | IndirectCall));
        let last_target = (body.start..=body.end).rfind(|index| self.is_target(*index));
        let is_always_run = |index| {
            first_branch.is_none_or(|branch| index < branch)
                || last_target.is_some_and(|target| index >= target)
        };
        body.filter(|index| is_always_run(*index) && flow(*index) == Next).collect()
    }

    /// Whether a jump may lead to the instruction.
    fn is_target(&self, index: usize) -> bool {
        self.targets.as_ref().is_none_or(|targets| targets.contains(&self.instructions[index].ip()))
    }

    /// Whether the instruction is a site, or the jump of an earlier site replaces it.
    fn is_taken(&self, index: usize, kinds: &[Option<Kind>]) -> bool {
        let site = (index.saturating_sub(JUMP_BYTES)..=index).rfind(|site| kinds[*site].is_some());
        site.is_some_and(|site| site + self.displaced_count(site, kinds) > index)
    }

    fn has_space(&self, index: usize, kinds: &[Option<Kind>]) -> bool {
        self.displaced_count(index, kinds) > 1 || self.instructions[index].len() >= JUMP_BYTES
    }

    /// The number of instructions from `start` on that a jump replaces. 1 if there is no space. It covers no other site.
    fn displaced_count(&self, start: usize, kinds: &[Option<Kind>]) -> usize {
        let mut length = 0;
        for (index, instruction) in self.instructions[start..].iter().enumerate() {
            // A function may begin with anything but a jump target, wherever its jumps lead.
            let is_target = || (start > 0 || self.targets.is_some()) && self.is_target(start + index);
            let is_site = kinds.get(start + index).is_some_and(Option::is_some);
            let flow = instruction.flow_control();
            let is_movable = matches!(flow, FlowControl::Next | FlowControl::Return)
                || instruction.is_jcc_short_or_near()
                || instruction.is_jmp_short_or_near();
            if index > 0 && (!is_movable || is_site || is_target()) {
                break;
            }
            length += instruction.len();
            if length >= JUMP_BYTES {
                return index + 1;
            }
            if !matches!(flow, FlowControl::Next | FlowControl::ConditionalBranch) {
                break;
            }
        }
        1
    }

    fn found(&self, kind: Kind, index: usize, count: usize) -> Found<'a> {
        let length = |instructions: &[Instruction]| instructions.iter().map(Instruction::len).sum::<usize>();
        let instructions = self.instructions[index..index + count].to_vec();
        let offset = usize::try_from(instructions[0].ip() - self.instructions[0].ip())
            .expect("code must fit in memory");
        Found { kind, code: &self.code[offset..offset + length(&instructions)], instructions }
    }
}

impl Found<'_> {
    /// The site, for a table at the address `table`.
    pub(super) fn site(&self, table: u64) -> Site {
        let first = &self.instructions[0];
        let byte = |number: usize| u8::try_from(number).expect("an instruction must have at most 15 bytes");
        let register = if self.kind == Kind::Random { first.op0_register() } else { Register::None };
        Site {
            offset: super::stub::distance(table, first.ip()),
            kind: self.kind,
            length: byte(first.len()),
            moved_length: byte(self.code.len()),
            register: byte(register.size() * 16 + register.number()),
        }
    }
}

pub(super) fn kind_of(instruction: &Instruction) -> Option<Kind> {
    match instruction.mnemonic() {
        Mnemonic::Rdtsc => Some(Kind::Counter),
        Mnemonic::Rdtscp => Some(Kind::CounterAndCpu),
        Mnemonic::Rdrand | Mnemonic::Rdseed => Some(Kind::Random),
        Mnemonic::Pause => Some(Kind::Pause),
        Mnemonic::Mfence => Some(Kind::Atomic),
        Mnemonic::Xchg if instruction.op0_kind() == OpKind::Memory => Some(Kind::Atomic),
        _ => instruction.has_lock_prefix().then_some(Kind::Atomic),
    }
}

fn is_machine(kind: Kind) -> bool {
    matches!(kind, Kind::Counter | Kind::CounterAndCpu | Kind::Random)
}

/// Whether this code returns before it branches. A jump back to it is no loop: compilers share their epilogues.
fn leaves_at_once(code: &[Instruction]) -> bool {
    use FlowControl::{Call, IndirectCall, Next, Return};
    let mut flows = code.iter().map(Instruction::flow_control);
    flows.find(|flow| !matches!(flow, Next | Call | IndirectCall)) == Some(Return)
}

/// All addresses that a jump in the function may lead to, and perhaps more. `None` if some cannot be known.
fn jump_targets<'a>(
    instructions: &[Instruction],
    function: &Range<u64>,
    constants: impl Fn(u64) -> &'a [u8],
) -> Option<BTreeSet<u64>> {
    let (mut targets, mut has_tables) = (BTreeSet::new(), false);
    for (index, instruction) in instructions.iter().enumerate() {
        if instruction.op0_kind() == OpKind::NearBranch64 {
            let target = instruction.near_branch_target();
            // GCC moves cold code out of its function, and jumps back from there.
            if instruction.is_jcc_short_or_near() && !function.contains(&target) {
                return None;
            }
            targets.insert(target);
        } else if instruction.is_jmp_near_indirect() && !instruction.is_ip_rel_memory_operand() {
            let before = &instructions[index.checked_sub(1)?];
            match (before.mnemonic(), before.op0_register()) {
                // A tail call.
                (Mnemonic::Pop, _) | (Mnemonic::Add, Register::RSP) => {}
                (Mnemonic::Add, sum) if sum == instruction.op0_register() => has_tables = true,
                _ => return None,
            }
        }
    }
    // A jump table lists distances from its own address, which the function loads.
    for load in instructions.iter().filter(|load| has_tables && load.mnemonic() == Mnemonic::Lea) {
        if load.is_ip_rel_memory_operand() {
            let table = load.ip_rel_memory_address();
            let entries = constants(table).as_chunks().0.iter();
            let entries = entries.map(|entry| table.wrapping_add_signed(i32::from_le_bytes(*entry).into()));
            // Impossible cases may lead to the end of the function.
            targets.extend(entries.take_while(|target| (function.start..=function.end).contains(target)));
        }
    }
    Some(targets)
}

/// A comparison, a conditional jump and two plain ones can precede a `pause` of unoptimized code.
const PAUSE_DISTANCE_MAX: usize = 4;
