//! Boots Debian kernels in qemu, with the test `vm` of `uring-rt` as the first process. It also runs the test
//! `denied`.
//!
//! The processor is emulated, so this works without KVM. It does not measure speed.

mod initramfs;
mod kernel;

use std::collections::BTreeSet;
use std::error::Error;
use std::fs;
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use cargo_metadata::Message;
use clap::Args;

use crate::vm_test::initramfs::Initramfs;
use crate::vm_test::kernel::Kernel;
use crate::workspace::{cargo, print_line, root};

/// The machines to boot.
#[derive(Debug, Args)]
pub(crate) struct VmTestArgs {
    /// Debian releases whose kernels to boot: 6.1, 6.12 and the newest backport
    #[arg(long, value_name = "SUITE", default_values = ["bookworm", "trixie", "trixie-backports"])]
    suite: Vec<String>,
}

/// Boots each kernel with and without poll queues, and prints the results. A kernel that is not available is skipped,
/// unless `SAMESTEP_REQUIRE` is `all`.
///
/// # Errors
///
/// If a program is missing, or if no kernel is available.
pub(crate) fn run(args: &VmTestArgs) -> Result<ExitCode, Box<dyn Error>> {
    if let Some((program, package)) = PROGRAMS.iter().find(|(program, _)| !is_installed(program)) {
        return Err(format!("{program} is not installed: install the Debian package {package}").into());
    }
    let dir = root().join("target/vm");
    fs::create_dir_all(&dir)?;
    let kernels = kernels(&args.suite, is_required()?, |suite| Kernel::of(suite, &dir), print_line)?;
    let initramfs = dir.join("initramfs.cpio");
    fs::write(&initramfs, pack(&[("init", test_program("vm")?), ("denied", test_program("denied")?)])?)?;
    let mut has_failed = false;
    for kernel in &kernels {
        for (name, arguments) in BOOTS {
            print_line(format_args!("\nLinux {}, {name}", kernel.release))?;
            has_failed |= !report(&boot(kernel, &initramfs, &dir, arguments)?)?;
        }
    }
    Ok(ExitCode::from(u8::from(has_failed)))
}

/// Whether `SAMESTEP_REQUIRE` forbids skips.
#[expect(clippy::disallowed_methods, reason = "the variable is an option of this command")]
fn is_required() -> Result<bool, Box<dyn Error>> {
    match std::env::var_os("SAMESTEP_REQUIRE").unwrap_or_default() {
        value if value.is_empty() => Ok(false),
        value if value == "all" => Ok(true),
        value => {
            Err(format!("SAMESTEP_REQUIRE is `{}`: expected `all`, or an unset variable", value.display())
                .into())
        }
    }
}

/// The kernels of `suites` that `get` returns: at least one, and all if they are required.
fn kernels(
    suites: &[String],
    is_required: bool,
    get: impl Fn(&str) -> Result<Kernel, Box<dyn Error>>,
    print: impl Fn(String) -> io::Result<()>,
) -> Result<Vec<Kernel>, Box<dyn Error>> {
    let mut kernels = Vec::new();
    for suite in suites {
        match get(suite) {
            Ok(kernel) => kernels.push(kernel),
            Err(error) if is_required => {
                return Err(
                    format!("SAMESTEP_REQUIRE=all forbids a skip of the kernel of {suite}: {error}").into()
                );
            }
            Err(error) => print(format!("SKIPPED the kernel of {suite}: {error}"))?,
        }
    }
    if kernels.is_empty() {
        return Err(
            "no kernel is available: check that `apt-get update` works, or choose another --suite".into()
        );
    }
    Ok(kernels)
}

/// Prints the results in the console output of a machine, and returns whether all checks passed.
fn report(console: &str) -> Result<bool, Box<dyn Error>> {
    for (check, outcome) in console.lines().filter_map(|line| line.split_once(" | ")) {
        // The firmware clears the screen before the first line.
        let check = check.rsplit("\u{1b}[2J").next().unwrap_or(check);
        print_line(format_args!("  {check:<22}{}", outcome.trim_end()))?;
    }
    let has_passed = console.contains(ALL_WELL);
    if !has_passed {
        print_line(format_args!(
            "FAILED: a check failed, or the machine stopped or ran for {BOOT_SECONDS_MAX} s; its console:\n{console}"
        ))?;
    }
    Ok(has_passed)
}

/// Boots a machine with a new disk, and returns its console output.
fn boot(kernel: &Kernel, initramfs: &Path, dir: &Path, arguments: &str) -> Result<String, Box<dyn Error>> {
    let disk = dir.join("disk.img");
    fs::File::create(&disk)?.set_len(DISK_BYTES)?;
    let made = Command::new("mkfs.ext4").args(["-q", "-F"]).arg(&disk).status()?;
    if !made.success() {
        return Err(format!("mkfs.ext4 could not format {}", disk.display()).into());
    }
    let drive = format!("file={},if=none,id=disk,format=raw,cache=none,aio=threads", disk.display());
    // On a busy host the emulated timer is late and fails the kernel's check, so the check is disabled.
    let output = Command::new("timeout")
        .arg(BOOT_SECONDS_MAX.to_string())
        .arg(QEMU)
        .args(["-accel", "tcg", "-cpu", "max", "-smp", "2", "-m", "768", "-nographic", "-nodefaults"])
        .args(["-serial", "stdio", "-no-reboot", "-kernel"])
        .arg(&kernel.image)
        .arg("-initrd")
        .arg(initramfs)
        .args(["-append", &format!("console=ttyS0 quiet panic=-1 no_timer_check {arguments}")])
        .args(["-drive", &drive, "-device", "nvme,drive=disk,serial=1"])
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Builds a test of `uring-rt` and returns its path.
fn test_program(test: &str) -> Result<PathBuf, Box<dyn Error>> {
    let mut building = cargo()
        .args(["test", "--quiet", "--package", "samestep-uring-rt", "--test", test, "--no-run"])
        .arg("--message-format=json-render-diagnostics")
        .current_dir(root())
        .stdout(Stdio::piped())
        .spawn()?;
    let messages = building.stdout.take().ok_or("cargo has no output")?;
    let mut program = None;
    for message in Message::parse_stream(BufReader::new(messages)) {
        if let Message::CompilerArtifact(artifact) = message?
            && artifact.target.name == test
        {
            program = artifact.executable.or(program);
        }
    }
    if !building.wait()?.success() {
        return Err(format!("cargo could not build the test `{test}`").into());
    }
    Ok(program.ok_or_else(|| format!("cargo built no test called `{test}`"))?.into_std_path_buf())
}

/// An archive with these programs under these names, and the libraries that they need.
fn pack(programs: &[(&str, PathBuf)]) -> Result<Vec<u8>, Box<dyn Error>> {
    let mut initramfs = Initramfs::new();
    for dir in ["dev", "proc", "sys", "mnt", "tmp"] {
        initramfs.add_dir(Path::new(dir));
    }
    initramfs.add_console();
    let mut libraries = BTreeSet::new();
    for (name, program) in programs {
        initramfs.add_program(Path::new(name), &fs::read(program)?);
        let output = String::from_utf8(Command::new("ldd").arg(program).output()?.stdout)?;
        // `name => /path (address)` or `/path (address)`. The kernel's own library has no path.
        libraries.extend(output.split_whitespace().filter(|word| word.starts_with('/')).map(PathBuf::from));
    }
    for library in libraries {
        initramfs.add_program(library.strip_prefix("/")?, &fs::read(&library)?);
    }
    Ok(initramfs.into_bytes())
}

fn is_installed(program: &str) -> bool {
    let found = Command::new("sh").args(["-c", &format!("command -v {program}")]).output();
    found.is_ok_and(|output| output.status.success())
}

/// The required programs, and their Debian packages.
const PROGRAMS: [(&str, &str); 5] = [
    (QEMU, "qemu-system-x86"),
    ("mkfs.ext4", "e2fsprogs"),
    ("apt-get", "apt"),
    ("dpkg-deb", "dpkg"),
    ("ldd", "libc-bin"),
];
/// A description and the kernel arguments of each boot.
const BOOTS: [(&str, &str); 2] =
    [("one poll queue", "nvme.poll_queues=1"), ("no poll queue", "nvme.poll_queues=0")];
const QEMU: &str = "qemu-system-x86_64";
/// The last line of a successful test.
const ALL_WELL: &str = "all checks of this boot went well";
const DISK_BYTES: u64 = 256 << 20;
/// Ends a machine that hangs. This is fifty times the duration on an idle host.
const BOOT_SECONDS_MAX: u32 = 1200;

#[cfg(test)]
mod tests {
    use super::{Kernel, kernels};

    #[test]
    fn a_missing_kernel_is_an_error_if_it_is_required_or_no_other_is_left() {
        let count = |suites: &[&str], is_required| {
            let suites: Vec<String> = suites.iter().map(ToString::to_string).collect();
            let get = |suite: &str| match suite {
                "missing" => Err("no such package".into()),
                _ => Ok(Kernel { release: suite.into(), image: suite.into() }),
            };
            kernels(&suites, is_required, get, |_| Ok(())).ok().map(|kernels| kernels.len())
        };
        assert_eq!(count(&["old", "new"], true), Some(2));
        assert_eq!(count(&["missing", "new"], true), None);
        assert_eq!(count(&["missing", "new"], false), Some(1));
        assert_eq!(count(&["missing"], false), None);
    }
}
