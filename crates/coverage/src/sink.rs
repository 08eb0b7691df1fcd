//! The layout of a *sink*: the array of 64-bit words to which the probes of one binary write.
//!
//! `runtime.s` of samestep-cover has the code that writes it. A sink has a header, and then one word per block. The
//! low bits of that word are a count, and the high bits are flags.

/// The header of a new sink:
///
/// | Word | Contents |
/// |---|---|
/// | 0 | the flags that a probe sets for its block |
/// | 1 | the flag that it sets for the last block and its caller, if another thread ran those |
/// | 2 | that thread |
/// | 3, 4 | the last block, and its stack pointer |
/// | 5 | the block that has called the function of the last one, if it is known |
/// | 6 | the word of the block -1, which stands for none |
///
/// The first panic shifts the words 0 and 1 right by [`AFTER_PANIC`] bits.
pub const HEADER: [u64; 7] = [RAN, SWITCHED, 0, u64::MAX, 0, u64::MAX, 0];

/// The block has run.
pub const RAN: u64 = 1 << 63;
/// The block has run on a server.
pub const SERVED: u64 = 1 << 62;
/// Another thread of its process took over in the block, or in a function that it called.
pub const SWITCHED: u64 = 1 << 61;
/// The distance from a flag to the one that has its meaning after a panic.
pub const AFTER_PANIC: u32 = 3;
/// The bits of the count.
pub const COUNT: u64 = (SWITCHED >> AFTER_PANIC) - 1;
