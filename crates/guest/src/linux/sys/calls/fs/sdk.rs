//! The interface that Antithesis's SDKs expect: the files in `/dev/samestep`, and the private calls of the library.
//!
//! Only executables in a simulator have it. Functions have the call of `buggify!` too.

use std::os::unix::fs::FileExt;
use std::time::Duration;

use samestep_provider_traits::simulator::MESSAGE_BYTES_MAX;

use super::shared::create_memory_file;
use crate::linux::kernel::Device;
use crate::linux::kernel::image::Entry;
use crate::linux::process::{self, with_kernel};
use crate::linux::sys::calls::arguments::{Ptr, Text};
use crate::linux::sys::calls::errno;
use crate::linux::voidstar::{self, MESSAGE_CALL, RANDOM_CALL, STOP_FAULTS_CALL};
use crate::linux::wire::{Errno, Report, SdkReport, Stream, inode_by_name};

/// Answers a call, if it is a private one.
pub(crate) fn answer(number: i64, registers: &[u64; 6]) -> Option<Result<i64, Errno>> {
    match number {
        _ if !is_present() => None,
        MESSAGE_CALL => Some(send_message(Ptr::checked(registers[0]), registers[1] as usize)),
        RANDOM_CALL => Some(Ok(process::draw_random().cast_signed())),
        STOP_FAULTS_CALL => Some(Ok(stop_faults(Text::Program(Ptr::checked(registers[0]))))),
        _ => None,
    }
}

/// Replaces the path at which SDKs load the library. An image may have a stub there, or lack the directory.
pub(super) fn redirect(path: Vec<u8>) -> Vec<u8> {
    if path == b"/usr/lib/libvoidstar.so" && is_present() { LIBRARY.to_vec() } else { path }
}

/// The entry at an absolute path, if it is part of this interface.
pub(super) fn entry(path: &[u8]) -> Option<Result<Entry, Errno>> {
    Some(match path.strip_prefix(DIRECTORY).filter(|_| is_present())? {
        b"" => Ok(Entry::Directory(NAMES.map(String::from).into())),
        b"/history.jsonl" | b"/sdk.jsonl" => Ok(Entry::Device(Device::Null)),
        b"/libvoidstar.so" | b"/stop-faults" => code(path),
        _ => return None,
    })
}

/// Each lookup gets its own copy, so that no program can change the file for others.
fn code(path: &[u8]) -> Result<Entry, Errno> {
    let memory = create_memory_file(0o755)?;
    memory.file.write_all_at(&voidstar::build(), 0).map_err(errno)?;
    memory.status().inode = inode_by_name(path);
    Ok(Entry::Memory(memory))
}

fn send_message(text: Ptr<u8>, length: usize) -> Result<i64, Errno> {
    let bytes = text.with_bytes(length.min(MESSAGE_BYTES_MAX + 1), |bytes| Ok(bytes.to_vec()));
    // The caller ignores errors, so the simulator must get something to refuse.
    let bytes = bytes.unwrap_or_else(|_| b"(an invalid pointer)".to_vec());
    process::report_bytes(bytes.len(), Report::Sdk(SdkReport::Message(bytes.into())));
    Ok(0)
}

/// Answers the call of `buggify!`. Returns 1 if it has written an answer.
pub(crate) fn buggify(question: Ptr<u8>, length: usize, answer: Ptr<u64>) -> Result<i64, Errno> {
    let question = question.with_bytes(length.min(MESSAGE_BYTES_MAX), |bytes| Ok(bytes.to_vec()))?;
    process::decide_buggify(question).map_or(Ok(0), |value| answer.write(value).map(|()| 1))
}

/// Returns the exit code of the program.
fn stop_faults(argument: Text<'_>) -> i64 {
    let text = argument.read().ok().and_then(|bytes| String::from_utf8(bytes).ok());
    let Some(time) = text.and_then(|text| Duration::try_from_secs_f64(text.trim().parse().ok()?).ok()) else {
        process::write(
            Stream::Stderr,
            b"stop-faults: the argument must be a number of seconds, such as 30\n",
        );
        return 2;
    };
    process::report(Report::Sdk(SdkReport::StopFaults(time)));
    0
}

pub(crate) fn is_present() -> bool {
    with_kernel(|kernel| kernel.node.has_sdk)
}

pub(super) const DIRECTORY: &[u8] = b"/dev/samestep";
const NAMES: [&str; 4] = ["history.jsonl", "libvoidstar.so", "sdk.jsonl", "stop-faults"];
pub(super) const LIBRARY: &[u8] = b"/dev/samestep/libvoidstar.so";
