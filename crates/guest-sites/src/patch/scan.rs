//! The search for sites.
//!
//! Users build this crate and its decoder unoptimized, so the search decodes little. It looks for the bytes that the
//! wanted instructions begin with, and decodes only the functions in which a match may be an instruction.

use std::ops::Range;

use iced_x86::{Decoder, DecoderOptions, Instruction};

use super::binary::Binary;
use super::function::{Found, Function, kind_of};
use super::sys::{Pair, find_pair};
use super::{Group, polling};

/// The sites of `group`, in the order of their addresses. Each of the sorted `atomic_functions` is one site.
pub(super) fn scan<'a>(binary: &Binary<'a>, group: Group, atomic_functions: &[Range<u64>]) -> Vec<Found<'a>> {
    let (mut sites, mut decoded_until) = (Vec::new(), 0);
    for candidate in candidates(binary, if group == Group::Machine { MACHINE } else { THREADS }) {
        // A missed machine site would make runs differ, so no guess rules out their candidates.
        if candidate >= decoded_until
            && let Some(range) = binary.function_at(candidate)
            && atomic_functions.binary_search_by_key(&range.start, |function| function.start).is_err()
            && (group == Group::Machine || is_likely(binary, &range, candidate))
        {
            decoded_until = range.end;
            sites.extend(Function::decode(binary, &range, group).map_or_default(|function| function.sites()));
        }
    }
    let decoded = atomic_functions.iter().filter_map(|range| Function::decode(binary, range, Group::Threads));
    sites.extend(decoded.map(|function| function.entry()));
    sites.sort_by_key(|site| site.instructions[0].ip());
    sites
}

/// The sorted addresses at which one of the patterns matches.
fn candidates(binary: &Binary<'_>, patterns: &[Pattern]) -> Vec<u64> {
    let mut candidates = Vec::new();
    let text = binary.text.bytes;
    // All patterns search one chunk while it is in the cache, so the code is read from memory only once.
    let chunks = (0..text.len()).step_by(CHUNK_BYTES);
    for (start, (pair, is_possible)) in chunks.flat_map(|start| patterns.iter().map(move |it| (start, it))) {
        // A pair may end in the first byte of the next chunk.
        let searched = &text[..text.len().min(start + CHUNK_BYTES + 1)];
        let mut offset = start;
        while let Some(found) = find_pair(searched, offset, *pair) {
            offset = found + 1;
            let address = binary.text.address + found as u64;
            if is_possible(text, found) && !binary.counters.is_increment(&text[found..], address) {
                candidates.push(address);
            }
        }
    }
    candidates.sort_unstable();
    candidates
}

/// Whether the instruction around `candidate` is a site or ends a polling loop.
///
/// Decoding begins shortly before it, perhaps within an instruction. It finds the true boundaries after a few.
fn is_likely(binary: &Binary<'_>, function: &Range<u64>, candidate: u64) -> bool {
    let decoder = |start| Decoder::with_ip(64, binary.text.from(start), start, DecoderOptions::NONE);
    let mut instructions = decoder(function.start.max(candidate.saturating_sub(LOOK_BEHIND_BYTES)));
    let mut instruction = Instruction::default();
    while instructions.ip() <= candidate && instructions.can_decode() {
        instructions.decode_out(&mut instruction);
    }
    if (instruction.is_jcc_short() || instruction.is_jmp_short()) && instruction.ip() == candidate {
        let body = decoder(instruction.near_branch_target()).into_iter();
        let body: Vec<_> =
            body.take_while(|next| next.ip() < candidate).filter(|it| !binary.counters.has(it)).collect();
        return polling::is_polling(&body, &instruction) || polling::polls_through_call(&body, &instruction);
    }
    kind_of(&instruction).is_some()
}

/// Two bytes to search for, and a closer look at the bytes around a match.
type Pattern = (Pair, fn(&[u8], usize) -> bool);

const MACHINE: &[Pattern] = &[
    // rdtsc
    (Pair { bytes: [0x0F, 0x31], masks: [0xFF, 0xFF] }, |_, _| true),
    // rdtscp
    (Pair { bytes: [0x0F, 0x01], masks: [0xFF, 0xFF] }, |text, at| matches!(text[at..], [_, _, 0xF9, ..])),
    // rdrand and rdseed
    (Pair { bytes: [0x0F, 0xC7], masks: [0xFF, 0xFF] }, |text, at| {
        matches!(text[at..], [_, _, 0xF0..=0xFF, ..])
    }),
];

const THREADS: &[Pattern] = &[
    (Pair { bytes: [0xF0, 0], masks: [0xFF, 0] }, |text, at| is_lockable(&text[at + 1..])),
    // xchg with memory. After 0x0F these bytes are conditional jumps, whose distance ends with its sign.
    (Pair { bytes: [0x86, 0], masks: [0xFE, 0] }, |text, at| {
        !matches!(
            text[at.max(1) - 1..],
            [_, _, 0xC0..=0xFF, ..] | [0x0F, _, _, _, 0, 0, ..] | [0x0F, _, _, _, 0xFF, 0xFF, ..]
        )
    }),
    // mfence
    (Pair { bytes: [0xAE, 0xF0], masks: [0xFF, 0xFF] }, |_, _| true),
    // pause
    (Pair { bytes: [0xF3, 0x90], masks: [0xFF, 0xFF] }, |_, _| true),
    // A short conditional jump backwards.
    (Pair { bytes: [0x70, 0x80], masks: [0xF0, 0x80] }, |text, at| {
        text[at + 1] < 0xFD && ends_with_comparison(&text[..at])
    }),
    // A short jump backwards after a call. Compilers move the test of other loops to their end.
    (Pair { bytes: [0xEB, 0x80], masks: [0xFF, 0x80] }, |text, at| {
        matches!(text[..at], [.., 0xE8, _, _, _, _] | [.., 0xFF, 0x15, _, _, _, _] | [.., 0xFF, 0xD0..=0xD7])
    }),
];

/// Whether `code` begins with an opcode that may follow `lock`, and with an operand in memory.
fn is_lockable(code: &[u8]) -> bool {
    match code {
        [0x66 | 0x40..=0x4F, rest @ ..] => is_lockable(rest),
        [0x0F, 0xAB | 0xB0 | 0xB1 | 0xB3 | 0xBA | 0xBB | 0xC0 | 0xC1 | 0xC7, operand, ..]
        | [0x80..=0x83 | 0x86 | 0x87 | 0xF6 | 0xF7, operand, ..] => *operand < 0xC0,
        // inc and dec
        [0xFE | 0xFF, operand, ..] => *operand < 0xC0 && operand & 0x30 == 0,
        // add, or, adc, sbb, and, sub and xor
        [opcode @ 0..=0x31, operand, ..] => opcode & 6 == 0 && *operand < 0xC0,
        _ => false,
    }
}

/// Whether `code` may end with `test` or `cmp`, in a form that compilers use for flags.
fn ends_with_comparison(code: &[u8]) -> bool {
    matches!(
        code,
        [.., 0x38..=0x3C | 0x84 | 0x85 | 0xA8, _]
            | [.., 0x38..=0x3B | 0x80 | 0x83 | 0xF6, _, _]
            | [.., 0x80 | 0x83 | 0xF6, 0x40..=0x7F, _, _]
            | [.., 0x3D | 0xA9, _, _, _, 0]
            | [.., 0x80 | 0x83 | 0xF6, 0x05 | 0x3D, _, _, _, _, _]
    )
}

const CHUNK_BYTES: usize = 128 << 10;
const LOOK_BEHIND_BYTES: u64 = 40;
