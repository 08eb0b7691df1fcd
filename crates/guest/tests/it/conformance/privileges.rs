//! Capabilities across execve(2), chroot(2), and the view of other processes in `/proc`.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use super::users::{acting_as, assert_same_for_root, give};
use super::{Report, conformance};
use crate::raw::{call, fd};

conformance!(executables only: the_link_to_an_executable_outlasts_its_path, descriptors_of_a_child, subreapers, clocks_advance);

/// Starts a `cat`, and waits until it runs.
fn start(cat: &mut Command) -> Child {
    let mut child = cat.arg0("cat").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    child.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
    child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    child
}

fn the_link_to_an_executable_outlasts_its_path(report: &mut Report, directory: &Path) {
    let bytes = fs::read("/bin/cat").unwrap();
    let removals: [fn(); 2] = [
        || fs::remove_file("moved/cat").unwrap(),
        || fs::write("new", "").and_then(|()| fs::rename("new", "moved/cat")).unwrap(),
    ];
    let link = |child: &Child| format!("/proc/{}/exe", child.id());
    let mut look = |child: &Child| {
        report.fact("link", fs::read_link(link(child)).unwrap().strip_prefix(directory));
        report.add("bytes", fs::read(link(child)).map(|found| found == bytes));
        report.add("links", fs::metadata(link(child)).map(|found| found.nlink()));
    };
    for remove in removals {
        fs::create_dir("bin").and_then(|()| fs::copy("/bin/cat", "bin/cat")).unwrap();
        let mut first = start(&mut Command::new("bin/cat"));
        fs::rename("bin", "moved").unwrap();
        look(&first);
        remove();
        look(&first);
        let mut second = start(&mut Command::new(link(&first)));
        first.wait().unwrap();
        look(&second);
        second.wait().unwrap();
        fs::remove_dir_all("moved").unwrap();
    }
}

fn descriptors_of_a_child(report: &mut Report, _: &Path) {
    let mut child = start(&mut Command::new("cat"));
    report.add("a write", fs::write(format!("/proc/{}/fd/1", child.id()), "x"));
    let mut byte = [0];
    report.add("arrives", child.stdout.as_mut().unwrap().read_exact(&mut byte).map(|()| byte));
    report.add("a missing one", fs::metadata(format!("/proc/{}/fd/999", child.id())).map(drop));
    report.add("chroot into a file", call!(SYS_chroot, c"/dev/null"));
    child.wait().unwrap();
}

fn subreapers(report: &mut Report, _: &Path) {
    let mut flag = 0;
    report.add("set", call!(SYS_prctl, libc::PR_SET_CHILD_SUBREAPER, 1));
    report.add("get", call!(SYS_prctl, libc::PR_GET_CHILD_SUBREAPER, &mut flag).map(|_| flag));
    let output =
        Command::new("sh").args(["-c", "(sleep 0.1; exit 3) >/dev/null 2>&1 & echo $!"]).output().unwrap();
    let orphan: i32 = String::from_utf8(output.stdout).unwrap().trim().parse().unwrap();
    report.add("its orphan", call!(SYS_wait4, orphan, &mut flag).map(|_| flag));
    call!(SYS_prctl, libc::PR_SET_CHILD_SUBREAPER, 0).unwrap();
}

fn clocks_advance(report: &mut Report, _: &Path) {
    let time_of_work = |_| {
        let start = std::time::Instant::now();
        (0..1000).for_each(|number| _ = std::hint::black_box(number));
        start.elapsed()
    };
    // Enough to pass the readings that are system calls. Some machines have only a coarse clock.
    let is_zero = (0..200).map(time_of_work).any(|time| time.is_zero());
    report.fact("work takes no time", is_zero && super::is_simulated());
}

#[test]
fn chroot_confines_paths() {
    assert_same_for_root(|report, _| {
        fs::create_dir_all("jail/etc").and_then(|()| fs::write("jail/etc/name", "inside")).unwrap();
        std::os::unix::fs::symlink("/etc/name", "jail/link").unwrap();
        let [top, here] = ["/", "."].map(|path| File::open(path).unwrap());
        report.add("as a user", acting_as(70, 70, &[], || call!(SYS_chroot, c"/")));
        report.add("missing", call!(SYS_chroot, c"missing"));
        report.add("as root", call!(SYS_chroot, c"jail").and_then(|_| std::env::set_current_dir("/etc")));
        report.add("working directory", std::env::current_dir());
        for path in ["name", "/etc/name", "/link", "../../../etc/name", "/dev/null", "/proc/self/stat"] {
            report.add(path, fs::read_to_string(path));
        }
        call!(SYS_fchdir, fd(&top)).and_then(|_| call!(SYS_chroot, c".")).unwrap();
        report.add(
            "outside again",
            call!(SYS_fchdir, fd(&here)).and_then(|_| fs::read_to_string("jail/etc/name")),
        );
    });
}

#[test]
fn only_its_user_inspects_a_process() {
    assert_same_for_root(|report, _| {
        let mut child = start(Command::new("cat").uid(70).gid(70));
        for name in ["", "status", "cmdline", "environ", "auxv", "maps", "fd", "exe", "root"] {
            for directory in [format!("/proc/{}", child.id()), format!("/proc/{0}/task/{0}", child.id())] {
                let path = format!("{directory}/{name}");
                report.add(name, fs::symlink_metadata(&path).map(|it| (it.uid(), it.gid(), it.mode())));
                for (user, group) in [(70, 70), (70, 71), (71, 70)] {
                    let opened = acting_as(user, group, &[], || File::open(&path).map(drop));
                    report.add(&format!("{name} by {user}:{group}"), opened);
                }
            }
        }
        child.wait().unwrap();
        report.add("own descriptors", acting_as(70, 70, &[], || fs::read_dir("/proc/self/fd").map(drop)));
        report.fact("dumpable", call!(SYS_prctl, libc::PR_GET_DUMPABLE).unwrap() == 1);
    });
}

#[test]
fn ambient_capabilities_and_securebits_apply_to_the_next_program() {
    const AMBIENT: &str = "--inh-caps +chown --ambient-caps +chown";
    assert_same_for_root(|report, _| {
        give(".", 0, 0, 0o755);
        fs::write("file", "").unwrap();
        for options in [
            "--reuid 70".to_owned(),
            "--reuid 70 --inh-caps +chown".to_owned(),
            format!("--reuid 70 {AMBIENT}"),
            format!("--reuid 70 {AMBIENT} setpriv --inh-caps -chown"),
            format!("--reuid 70 {AMBIENT} setpriv --ambient-caps -chown"),
            format!("{AMBIENT} setpriv --reuid 70"),
            format!("{AMBIENT} --securebits +no_setuid_fixup setpriv --reuid 70"),
            "--securebits +noroot".to_owned(),
            format!("--securebits +noroot {AMBIENT}"),
        ] {
            give("file", 0, 0, 0o644);
            let mut setpriv = Command::new("setpriv");
            setpriv.args(["--inh-caps", "-all", "setpriv"]).args(options.split(' '));
            let script = "grep -E '^Cap(Inh|Prm|Eff|Amb)' /proc/self/status; chown 71 file";
            let output = setpriv.args(["sh", "-c", script]).output().unwrap();
            report.fact(&options, (output.status.code(), String::from_utf8(output.stdout)));
        }
    });
}

#[test]
fn securebits_can_be_locked() {
    assert_same_for_root(|report, _| {
        call!(SYS_capset, &[0x2008_0522_u32, 0], &[0x101_u32, 0x101, 1, 0, 0, 0]).unwrap();
        for bits in [0x10, 0x40, 0x03, 0x02, 0x01, 0x23, 1 << 30] {
            report.add("set", call!(SYS_prctl, libc::PR_SET_SECUREBITS, bits));
            report.add("keep", call!(SYS_prctl, libc::PR_SET_KEEPCAPS, 1));
            report.add("get", call!(SYS_prctl, libc::PR_GET_SECUREBITS));
            for (operation, capability) in [(2, 0), (2, 8), (2, 99), (1, 0), (4, 1), (4, 0), (1, 0), (9, 0)] {
                report.add("ambient", call!(SYS_prctl, libc::PR_CAP_AMBIENT, operation, capability));
            }
        }
    });
}
