//! Capabilities across execve(2), and the view of other processes in `/proc`.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use super::users::{acting_as, assert_same_for_root, give};
use super::{Report, conformance};
use crate::raw::call;

conformance!(executables only: the_link_to_an_executable_outlasts_its_path);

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
