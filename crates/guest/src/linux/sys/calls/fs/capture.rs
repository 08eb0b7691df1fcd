//! Passes each write to a file of assertions or to a history on to the simulator.
//!
//! SDKs ignore the errors of their file. So neither a missing directory nor a fault of the disk may lose a message.

use super::open::open_file;
use super::path::{Follow, Path};
use super::sdk::{DIRECTORY, LIBRARY, is_present};
use super::shared;
use crate::linux::kernel::{Capture, Contents, FileId, NamedFile};
use crate::linux::process::{self, with_files, with_kernel};
use crate::linux::sys::calls::arguments::{Data, Fd, Flags, Mode};
use crate::linux::sys::machine::personality;
use crate::linux::wire::{Channel, Errno, Report, SdkReport, SdkVariable};

/// Opens any file for a program.
pub(crate) fn open(path: &Path, flags: Flags, mode: Mode) -> Result<FileId, Errno> {
    if !is_present() || flags.has(libc::O_PATH) {
        return open_file(path, flags, mode);
    }
    if !flags.has(libc::O_ACCMODE) {
        // A program that is linked to the library can find a stub in any directory.
        if path.text.ends_with(b"/libvoidstar.so") && path.stat(Follow::Yes).is_ok() {
            return open_file(&Path::new(Fd::CWD, LIBRARY.to_vec())?, flags, mode);
        }
        return open_file(path, flags, mode);
    }
    let absolute = path.normalized();
    let Some(channel) = channel_of(&absolute) else { return open_file(path, flags, mode) };
    let stored = match channel {
        Channel::Mixed => Some(open_file(path, flags, mode)?),
        _ if absolute.starts_with(DIRECTORY) => None,
        _ => open_file(path, flags, mode).ok(),
    };
    let file = stored.map_or_else(|| open_empty(absolute, flags), Ok)?;
    begin(file, channel, stored.is_some());
    Ok(file)
}

/// Writes to any descriptor. `store` performs the ordinary write.
pub(crate) fn write(
    fd: Fd,
    data: Data<'_>,
    store: impl Fn() -> Result<usize, Errno>,
) -> Result<usize, Errno> {
    let Some(capture) = find(fd, data) else { return store() };
    let process = with_kernel(|kernel| kernel.process.id);
    let mut bytes = data.gather()?.copy()?;
    let (channel, file) = (capture.channel, capture.number);
    if channel == Channel::Mixed {
        bytes.truncate(store()?);
    }
    let count = bytes.len();
    process::report_bytes(
        count,
        Report::Sdk(SdkReport::Written { channel, file, process, bytes: bytes.into() }),
    );
    if capture.is_stored && channel != Channel::Mixed {
        // After an error, the program might repeat the message.
        let _result = store();
    }
    Ok(count)
}

fn begin(file: FileId, channel: Channel, is_stored: bool) {
    for file in with_files(|files| files.begin_capture(file, channel, is_stored)) {
        process::report(Report::Sdk(SdkReport::Closed { file }));
    }
}

/// The kernel does not see a variable that a process has set for itself. So it also knows a file by its first message.
fn find(fd: Fd, data: Data<'_>) -> Option<Capture> {
    let file = (personality().is_installed && is_present()).then(|| fd.file())?.ok()?;
    if with_files(|files| files.capture(file).is_none() && files.named(file).is_ok())
        && data.starts_with(MESSAGE_START)
    {
        begin(file, Channel::Mixed, true);
    }
    with_files(|files| files.capture(file))
}

fn channel_of(path: &[u8]) -> Option<Channel> {
    if is_named_by(SdkVariable::HISTORY, b"", path) {
        Some(Channel::History)
    } else if is_named_by(SdkVariable::OUTPUT_DIRECTORY, OUTPUT_FILE, path) {
        Some(Channel::Assertions)
    } else if is_named_by(SdkVariable::LOCAL_OUTPUT, b"", path) {
        let is_stream = STREAMS.iter().any(|start| path.starts_with(start.as_bytes()));
        Some(if is_stream { Channel::Mixed } else { Channel::Assertions })
    } else {
        path.ends_with(OUTPUT_FILE).then_some(Channel::Mixed)
    }
}

/// Whether `path` is the default of the variable, or its value at the start of the process, followed by `suffix`.
fn is_named_by(variable: SdkVariable, suffix: &[u8], path: &[u8]) -> bool {
    let named = with_kernel(|kernel| {
        let mut all = kernel.process.environment.iter();
        let value = all.find_map(|it| it.strip_prefix(variable.name.as_bytes())?.strip_prefix(b"="))?;
        Some([value, suffix].concat())
    });
    path.strip_suffix(suffix) == Some(variable.default.as_bytes())
        || named.is_some_and(|text| Path::new(Fd::CWD, text).is_ok_and(|named| named.normalized() == path))
}

/// Opens a file that stays empty. Unlike a device, it can be truncated, synced and locked.
fn open_empty(path: Vec<u8>, flags: Flags) -> Result<FileId, Errno> {
    let memory = shared::create_memory_file(0o666)?;
    let flags = flags.0 & (libc::O_ACCMODE | libc::O_APPEND);
    let file = NamedFile {
        path,
        stat: shared::stat(&memory)?,
        flags,
        contents: Contents::Memory(memory),
        position: 0,
    };
    Ok(with_files(|files| files.open_named(file)))
}

const MESSAGE_START: &[u8] = b"{\"antithesis_";
const OUTPUT_FILE: &[u8] = b"/sdk.jsonl";
/// The beginnings of the paths to which programs write other text too.
const STREAMS: [&str; 4] = ["/dev/std", "/dev/null", "/dev/fd/", "/proc/"];
