//! Requests of the program to its test.

use crate::linux::sys::calls::ask_node;
use crate::linux::sys::dispatch::{in_kernel, is_in_program};
use crate::linux::wire::{Operation, Outcome};

/// Blocks until the test responds. Returns `None` outside of a program, or if the test takes no requests.
// Reports skip the frames of this function and of its caller.
#[inline(never)]
pub(crate) fn ask_test(bytes: &[u8]) -> Option<Vec<u8>> {
    if !is_in_program() {
        return None;
    }
    let outcome = in_kernel(|| ask_node(|call| (call, Operation::Request { bytes: bytes.to_vec() })));
    let Ok((Outcome::Response(response), _)) = outcome else {
        unreachable!("a request must end with a response, not with {outcome:?}")
    };
    // The copy is on the program's heap, where its address follows from the seed.
    response.map(|bytes| bytes.to_vec())
}
