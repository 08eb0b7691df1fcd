//! execve(2). The kernel loads the file itself, because a real execve would drop its handlers and its memory.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use super::exit::release_futexes;
use super::loader::{self, Elf, Launch};
use super::sanitizers;
use crate::linux::advice::Advice;
use crate::linux::kernel::{Contents, Kernel, Memory, RunningFile, Source, Wait};
use crate::linux::process::{self, delays, with_files, with_kernel};
use crate::linux::sys::calls::arguments::{Fd, Flags, Mode, Ptr, Text};
use crate::linux::sys::calls::fs::locks::running;
use crate::linux::sys::calls::fs::path::{Follow, Path, Resolved};
use crate::linux::sys::calls::fs::shared::create_memory_file;
use crate::linux::sys::calls::fs::users::{check_access, privileged};
use crate::linux::sys::calls::fs::{contents, open, root, sdk};
use crate::linux::sys::calls::signals::{SIGSEGV, crash};
use crate::linux::sys::calls::waiting::{OnSignal, wait};
use crate::linux::sys::calls::{errno, memory, require_executable};
use crate::linux::sys::machine::{self, context, counters, fibers};
use crate::linux::wire::{Errno, FileType, ProcessStep, Report, SdkVariable, Stat};

/// The reason why a file cannot be run: an error number for the program, and words for the test.
struct Refusal {
    errno: Errno,
    reason: String,
    /// The next step, if the reason alone decides it.
    remedy: Option<&'static str>,
}

/// A file that is about to run.
struct Executable {
    /// A file of the machine with its contents.
    file: Arc<File>,
    /// Its description for mappings.
    source: Source,
    stat: Stat,
    running: Option<RunningFile>,
}

impl Refusal {
    fn new(errno: Errno, reason: String) -> Self {
        Self { errno, reason, remedy: None }
    }
}

impl From<Errno> for Refusal {
    fn from(errno: Errno) -> Self {
        Self::new(errno, io::Error::from_raw_os_error(errno).to_string())
    }
}

pub(crate) fn execve(
    path: Text<'_>,
    arguments: Ptr<Ptr<u8>>,
    environment: Ptr<Ptr<u8>>,
) -> Result<(), Errno> {
    require_executable("execve");
    execveat(Fd::CWD, path, arguments, environment, Flags::default())
}

pub(crate) fn execveat(
    directory: Fd,
    path: Text<'_>,
    arguments: Ptr<Ptr<u8>>,
    environment: Ptr<Ptr<u8>>,
    flags: Flags,
) -> Result<(), Errno> {
    require_executable("execveat");
    let (name, may_be_empty) = (path.read()?, flags.only(libc::AT_EMPTY_PATH)?.has(libc::AT_EMPTY_PATH));
    // Linux gives these paths to the interpreter of a script, too.
    let path = match name[..] {
        [] if may_be_empty => format!("/dev/fd/{}", directory.number()?).into(),
        [first, ..] if first != b'/' && directory != Fd::CWD => {
            [format!("/dev/fd/{}/", directory.number()?).into(), name].concat()
        }
        _ => name,
    };
    let mut capacity = TEXTS_BYTES_MAX;
    let (arguments, environment) =
        (read_texts(arguments, &mut capacity)?, read_texts(environment, &mut capacity)?);
    let added = with_kernel(|kernel| {
        let inherited: BTreeSet<_> = kernel.process.environment.iter().collect();
        environment.iter().filter(|it| !inherited.contains(it)).cloned().collect()
    });
    process::report(Report::Launch { arguments: arguments.clone(), environment: added });
    let between_steps = |step| delays::after_step(step, || ());
    execute(Launch { path, arguments, environment }, between_steps).map_err(|refusal| refusal.errno)
}

/// Loads the executable of a program's leader. A name without a slash is looked up in its `PATH`.
pub(in crate::linux::sys) fn execute_first(path: &[u8]) -> Result<(), String> {
    let (arguments, environment) =
        with_kernel(|kernel| (kernel.process.arguments.clone(), kernel.process.environment.clone()));
    if arguments.iter().chain(&environment).map(|text| text.len() + 9).sum::<usize>() > TEXTS_BYTES_MAX {
        return Err(format!("its arguments and environment exceed {TEXTS_BYTES_MAX} bytes"));
    }
    let path = if path.contains(&b'/') { path.to_vec() } else { search(path, &environment)? };
    let has_root = with_kernel(|kernel| kernel.node.root.is_some());
    let is_service = with_kernel(|kernel| kernel.node.identity.is_service);
    // The command has already declared the secrets in the variables of a service.
    let added = if is_service { Vec::new() } else { environment.clone() };
    process::report(Report::Launch { arguments: arguments.clone(), environment: added });
    execute(Launch { path, arguments, environment }, drop).map_err(|Refusal { errno, reason, remedy }| match remedy
    {
        Some(remedy) => format!("{reason}; {remedy}"),
        None if errno == libc::ENOENT && has_root => {
            format!("{reason}; {}", Advice::ProvideFile.text(is_service))
        }
        None if errno == libc::EACCES => {
            format!(
                "{reason}; it must be a regular file, not a directory, and have the execute bit (`chmod +x`)"
            )
        }
        None => reason,
    })
}

fn search(name: &[u8], environment: &[Vec<u8>]) -> Result<Vec<u8>, String> {
    let directories =
        environment.iter().find_map(|variable| variable.strip_prefix(b"PATH=")).unwrap_or_default();
    let mut paths = directories.split(|byte| *byte == b':').map(|directory| [directory, b"/", name].concat());
    let missing =
        || "no directory of the node's PATH has it; check the name, install it, or give its path".to_owned();
    paths.find(|path| find_executable(path).is_ok()).ok_or_else(missing)
}

/// Makes the memory of the running process that of this process of the machine.
pub(in crate::linux::sys) fn adopt_memory() {
    // SAFETY: the process keeps its memory until it ends or replaces it, and a child that borrows it ends first.
    with_kernel(|kernel| unsafe { machine::memory::manage(kernel.process.memory.get_or_insert_default()) });
}

/// Other threads can run during `between_steps`.
fn execute(mut launch: Launch, between_steps: fn(ProcessStep)) -> Result<(), Refusal> {
    let Executable { file, source, stat, running } = find_program(&mut launch)?;
    let mut program = Elf::parse(file, source).map_err(|reason| Refusal::new(libc::ENOEXEC, reason))?;
    let linker = program.linker.as_ref().map(|path| {
        let Executable { file, source, .. } =
            open_executable(path).map_err(|errno| missing("dynamic linker", path, errno))?;
        Elf::parse(file, source)
            .map_err(|reason| Refusal::new(libc::ELIBBAD, format!("its dynamic linker is invalid: {reason}")))
    });
    let linker = linker.transpose()?;
    restore_sdk_output(&program, &mut launch.environment)?;
    sanitizers::prepare(&mut program, &mut launch);
    let me = process::current();
    while with_kernel(|kernel| !kernel.thread(me).signals.is_killed && kernel.kill_other_threads(me)) {
        wait(Wait::Family, None, OnSignal::Continues)?;
    }
    if with_kernel(|kernel| kernel.thread(me).signals.is_killed) {
        return Err(libc::EINTR.into());
    }
    if with_kernel(|kernel| kernel.process.lender.is_some()) {
        fibers::move_to_new_host()?;
    }

    // The old program is gone from here on.
    release_futexes();
    memory::forget_mappings();
    with_kernel(|kernel| {
        (kernel.process.memory, kernel.process.executable) =
            (Some(Memory::with_gap(kernel.node.identity.address_gap())), program.source.name.to_vec());
        kernel.process.running = running;
        let file_name = launch.path.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
        kernel.thread(me).name = String::from_utf8_lossy(file_name).into_owned();
        if kernel.node.identity.has_users {
            let owner = kernel.owner_of(stat);
            kernel.process.credentials.execute(stat.mode, owner);
        }
        kernel.begin_executable(me);
    });
    adopt_memory();
    counters::detach_executable();
    // SAFETY: the kernel has copied all that it needs.
    unsafe { machine::memory::unmap_all() }?;
    match loader::load(&program, linker.as_ref(), &launch) {
        Ok((entry, stack_pointer)) => {
            context::with(|context| context.reset(entry, stack_pointer));
            program.attach_counters();
            (fibers::hooks().begin_executable)(
                program.source.on_machine.as_deref(),
                program.bias(program.base()),
            );
        }
        Err(_) => crash(SIGSEGV),
    }
    // A stalled thread must have a stack to describe, so the visible steps follow the load.
    between_steps(ProcessStep::ExecMemory);
    with_kernel(Kernel::close_on_exec);
    between_steps(ProcessStep::ExecDescriptors);
    with_kernel(|kernel| {
        (kernel.process.arguments, kernel.process.environment) = (launch.arguments, launch.environment);
    });
    Ok(())
}

/// The SDK of a static executable cannot load the library, and drops all assertions if its variable is unset or empty.
/// A file without the name of that variable has no SDK, and keeps its environment.
fn restore_sdk_output(program: &Elf, environment: &mut Vec<Vec<u8>>) -> Result<(), Errno> {
    if program.linker.is_some() || !sdk::is_present() {
        return Ok(());
    }
    let SdkVariable { name, default } = SdkVariable::LOCAL_OUTPUT;
    let empty = format!("{name}=").into_bytes();
    if !environment.iter().any(|it| it.starts_with(&empty) && *it != empty) && program.contains(name)? {
        environment.retain(|it| *it != empty);
        environment.push(format!("{name}={default}").into());
    }
    Ok(())
}

/// Opens the ELF file of a launch. If its path is a script, the interpreter's arguments come in front.
fn find_program(launch: &mut Launch) -> Result<Executable, Refusal> {
    let mut path = launch.path.clone();
    let mut executable = open_executable(&path)?;
    for _ in 0..=SCRIPTS_MAX {
        let mut head = [0; 256];
        let length = executable.file.read_at(&mut head, 0).map_err(errno)?;
        let Some(rest) = head[..length].strip_prefix(b"#!") else {
            return Ok(executable);
        };
        let line = rest.split(|byte| *byte == b'\n').next().unwrap_or_default();
        let words = trim_blanks(line).splitn(2, |byte| BLANKS.contains(byte)).map(trim_blanks);
        let words: Vec<Vec<u8>> = words.filter(|word| !word.is_empty()).map(<[u8]>::to_vec).collect();
        let interpreter = words
            .first()
            .ok_or(Refusal::new(libc::ENOEXEC, "its line `#!` names no interpreter".to_owned()))?
            .clone();
        launch.arguments.splice(..launch.arguments.len().min(1), words.into_iter().chain([path]));
        executable =
            open_executable(&interpreter).map_err(|errno| missing("interpreter", &interpreter, errno))?;
        path = interpreter;
    }
    Err(libc::ELOOP.into())
}

fn trim_blanks(text: &[u8]) -> &[u8] {
    let end = text.iter().rposition(|byte| !BLANKS.contains(byte)).map_or(0, |last| last + 1);
    let start = text[..end].iter().take_while(|byte| BLANKS.contains(byte)).count();
    &text[start..end]
}

fn find_executable(path: &[u8]) -> Result<(Stat, Resolved), Errno> {
    let (stat, resolved) = Path::new(Fd::CWD, path.to_vec())?.stat(Follow::Yes)?;
    if stat.file_type != FileType::Regular {
        return Err(libc::EACCES);
    }
    check_access(stat, libc::X_OK).map(|()| (stat, resolved))
}

fn open_executable(path: &[u8]) -> Result<Executable, Errno> {
    let (stat, resolved) = find_executable(path)?;
    let source = Source { name: resolved.absolute().into(), ..Source::default() };
    // A user may run a file without the permission to read it.
    let path = Path::of_resolved(&resolved);
    let opened = privileged(|| open::open_file(&path, Flags(libc::O_RDONLY), Mode(0)))?;
    let result = contents::snapshot(opened).and_then(|named| match named.contents {
        // The path may be that of a descriptor.
        Contents::Machine(file) => {
            let on_machine = Some(root::path_on_machine(&named.path));
            Ok((
                file,
                Source { name: Resolved::of_open_file(named.path).absolute().into(), on_machine, ..source },
            ))
        }
        Contents::Memory(memory) => Ok((Arc::new(memory.file.try_clone().map_err(errno)?), source)),
        Contents::Disk(_) => {
            let mut copy = create_memory_file(0)?.file.try_clone().map_err(errno)?;
            copy.write_all(&contents::read_at(opened, 0, stat.length as usize)?).map_err(errno)?;
            Ok((Arc::new(copy), source))
        }
        _ => Err(libc::EACCES),
    });
    let named = contents::snapshot(opened);
    with_files(|files| files.release(opened));
    let (file, source) = result?;
    Ok(Executable { running: running::prepare(&named?, &file, stat)?, file, source, stat })
}

fn missing(role: &str, path: &[u8], errno: Errno) -> Refusal {
    let cause = io::Error::from_raw_os_error(errno);
    Refusal {
        errno,
        reason: format!("its {role} {:?} cannot be run: {cause}", String::from_utf8_lossy(path)),
        remedy: path.ends_with(b"\r").then_some("save the script with LF line endings"),
    }
}

/// The texts of an array that ends with a null pointer. They take some of `capacity`.
fn read_texts(array: Ptr<Ptr<u8>>, capacity: &mut usize) -> Result<Vec<Vec<u8>>, Errno> {
    let mut texts = Vec::new();
    while let Some(text) = array.at(texts.len()).read_optional()?.and_then(Ptr::optional).map(Text::Program) {
        let text =
            text.read().map_err(|errno| if errno == libc::ENAMETOOLONG { libc::E2BIG } else { errno })?;
        *capacity = capacity.checked_sub(text.len() + 9).ok_or(libc::E2BIG)?;
        texts.push(text);
    }
    Ok(texts)
}

/// A quarter of the stack, as on Linux. Each text also takes a zero byte and a pointer.
const TEXTS_BYTES_MAX: usize = 2 << 20;
/// The interpreter of a script may be a script.
const SCRIPTS_MAX: usize = 4;
/// The separators in a line `#!`. As on Linux, a carriage return is part of the last word.
const BLANKS: &[u8] = b" \t";
