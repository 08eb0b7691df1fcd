//! Reads a stack by its frame pointers. Each frame begins with the address of its caller's frame, followed by the
//! return address.
//!
//! Code without frame pointers may leave any value in their place. So no value is trusted, and the walk ends at the
//! first one that cannot be a frame.

use std::ops::Range;

/// The registers of an interrupted thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Registers {
    /// Address of the next instruction.
    pub(crate) counter: usize,
    pub(crate) frame: usize,
    pub(crate) stack: usize,
}

/// Writes the current instruction's address and the return addresses to `frames`, innermost first. Returns their
/// number.
///
/// `read` is called only for aligned words between the stack pointer and the end of the stack. Each frame must be above
/// the previous one, so the walk ends. Never allocates or panics.
pub(crate) fn walk(
    registers: Registers,
    stack: &Range<usize>,
    read: impl Fn(usize) -> usize,
    frames: &mut [usize; FRAMES_MAX],
) -> usize {
    frames[0] = registers.counter;
    let mut len = 1;
    if !stack.contains(&registers.stack) {
        // The thread runs on another stack, whose bounds are unknown.
        return len;
    }
    let (mut frame, mut least) = (registers.frame, registers.stack);
    while len < FRAMES_MAX {
        let is_frame =
            frame >= least && frame.is_multiple_of(WORD) && frame <= stack.end.saturating_sub(2 * WORD);
        if !is_frame {
            break;
        }
        let from = read(frame + WORD);
        if from < CODE_ADDRESS_MIN {
            break;
        }
        frames[len] = from;
        len += 1;
        least = frame + 2 * WORD;
        frame = read(frame);
    }
    len
}

/// The maximum number of frames that are read.
pub(crate) const FRAMES_MAX: usize = 64;
const WORD: usize = size_of::<usize>();
/// No code is mapped below this address.
const CODE_ADDRESS_MIN: usize = 4096;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{FRAMES_MAX, Registers, WORD, walk};

    const START: usize = 0x10_0000;

    /// Walks a stack of these words. Fails if a read is outside of it.
    fn frames(registers: Registers, words: &[usize]) -> Vec<usize> {
        let stack = START..START + words.len() * WORD;
        let mut frames = [0; FRAMES_MAX];
        let read = |at: usize| {
            assert!(at >= registers.stack && at.is_multiple_of(WORD), "{at:#x}");
            words[(at - START) / WORD]
        };
        let len = walk(registers, &stack, read, &mut frames);
        frames[..len].to_vec()
    }

    const fn at(word: usize) -> usize {
        START + word * WORD
    }

    fn registers(frame: usize, stack: usize) -> Registers {
        Registers { counter: 0x4000, frame, stack }
    }

    #[test]
    fn frames_are_followed_to_the_outermost() {
        let words = [7, at(4), 0x5000, 7, at(6), 0x6000, 0, 0];
        assert_eq!(frames(registers(at(1), at(0)), &words), [0x4000, 0x5000, 0x6000]);
    }

    #[test]
    fn invalid_frame_ends_the_walk() {
        let words = [7, at(4), 0x5000, 7, at(6), 0x6000, 0, 0];
        // Below the stack pointer, at the end of the stack, at its last word, not aligned, and not on the stack at all.
        for frame in [at(0), at(8), at(7), at(1) + 1, 0, usize::MAX, 0x5000] {
            assert_eq!(frames(registers(frame, at(1)), &words), [0x4000], "{frame:#x}");
        }
        // The stack pointer is on another stack.
        assert_eq!(frames(registers(at(1), 0x1000), &words), [0x4000]);
        // A frame that points at itself, or back.
        assert_eq!(frames(registers(at(1), at(0)), &[7, at(1), 0x5000, 7]), [0x4000, 0x5000]);
        assert_eq!(frames(registers(at(2), at(0)), &[7, 0x9000, at(0), 0x5000, 7, 7]), [0x4000, 0x5000]);
    }

    #[test]
    fn deep_stack_is_truncated() {
        let words: Vec<usize> =
            (0..1000).map(|word| if word % 2 == 0 { at(word + 2) } else { 0x5000 + word }).collect();
        assert_eq!(frames(registers(at(0), at(0)), &words).len(), FRAMES_MAX);
    }

    proptest! {
        /// For any stack and registers, no read is outside of the stack: `read` would panic.
        #[test]
        fn walk_never_reads_outside_the_stack(
            words in prop::collection::vec(prop_oneof![0..200_usize, any::<usize>(), (0..60_usize).prop_map(at)], 1..60),
            frame in prop_oneof![any::<usize>(), (0..60_usize).prop_map(at)],
            stack in prop_oneof![any::<usize>(), (0..60_usize).prop_map(at)],
        ) {
            let found = frames(registers(frame, stack), &words);
            prop_assert!(found.len() <= 1 + words.len() / 2);
        }
    }
}
