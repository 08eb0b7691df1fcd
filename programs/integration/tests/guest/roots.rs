//! Root directories, commands and cached disks on the nodes of `sim`.

use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};

use samestep_guest::{Container, Program};
use samestep_sim::{Chaos, DiskImage};
use samestep_test_support::require;

use crate::executables::shell;
use crate::{cut_power, search, support};

/// Runs `script` as root in `root`, with the programs of the machine.
fn inside(root: &Path, script: &str) -> Program {
    let system = ["/bin", "/lib", "/lib64", "/usr"].into_iter();
    system.fold(shell(script).root(root).user("root", 0), Program::share)
}

#[test]
fn a_file_of_the_root_is_replaced_atomically_only_with_a_sync() {
    const SCRIPT: &str = "cd /etc/app; grep -qx 'old\\|new' conf || exit 1
        sleep 1.9; echo new >next; $SYNC; mv next conf; sync .";
    require!(support());
    let root = tempfile::tempdir().unwrap();
    fs::create_dir_all(root.path().join("etc/app"))
        .and_then(|()| fs::write(root.path().join("etc/app/conf"), "old\n"))
        .unwrap();
    let report = |sync: &'static str| {
        search(16).report(|test| {
            let root = root.path().to_owned();
            test.node("shop", 1, move |node| {
                let run = inside(&root, SCRIPT).env("SYNC", sync).run(node.providers());
                async move { Ok(run.await?) }
            });
            crate::customer(test, || crate::sleep_secs(4));
            cut_power(test);
        })
    };
    let synced = report("sync next");
    assert!(synced.is_ok(), "{}", synced.text());
    assert!(!report("true").is_ok());
}

#[test]
fn a_client_runs_commands_on_a_server_that_crashes() {
    require!(support());
    let report = search(4).check_every(1).report(|test| {
        let container = Container::new();
        let own = container.clone();
        test.node("shop", 1, move |node| {
            let server = shell("exec sleep infinity").env("BOOT", node.boot().to_string()).container(&own);
            let run = server.run(node.providers());
            async move { Ok(run.await?) }
        });
        test.client("operator", move |_| {
            let container = container.clone();
            async move {
                let cut = container.exec(shell("hostname; sleep 9")).await?;
                assert_eq!((cut.status.signal(), &cut.stdout[..]), (Some(9), &b"shop\n"[..]));
                assert_eq!(container.exec(shell("echo $BOOT")).await?.stdout, b"1\n");
                Ok(())
            }
        });
        cut_power(test);
    });
    assert!(report.is_ok(), "{}", report.text());
}

#[test]
fn a_cached_disk_is_prepared_again_when_an_input_changes() {
    static FILLS: AtomicU32 = AtomicU32::new(0);
    require!(support());
    let (root, files) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let inputs = [root.path().join("read"), files.path().join("copied"), files.path().join("shared")];
    let expect = |text: &'static str, fills: u32| {
        let (top, [_, copied, shared]) = (root.path().to_owned(), inputs.clone());
        let image = DiskImage::prepare_cached(&format!("{inputs:?}"), move |node| {
            FILLS.fetch_add(1, Ordering::Relaxed);
            let fill = inside(&top, "cat read copied $0 >all; chown 70:71 all; rm read").arg(&shared);
            let run = fill.copy(&copied, "copied").share(&shared).run(node.providers());
            async move { Ok(run.await?) }
        });
        let report = search(1).report(|test| {
            let top = root.path().to_owned();
            let server = test.node("shop", 1, move |node| {
                let check =
                    inside(&top, "test \"$(cat all; stat -c %u:%g all)\" = ${0}70:71 && test ! -e read");
                let run = check.arg(text).run(node.providers());
                async move { Ok(run.await?) }
            });
            server.disk(&image);
            crate::customer(test, || crate::sleep_secs(1));
            test.chaos(Chaos::none());
        });
        assert!(report.is_ok(), "{}", report.text());
        assert_eq!(FILLS.load(Ordering::Relaxed), fills, "{text}");
    };
    for path in &inputs {
        fs::write(path, "a").unwrap();
    }
    expect("aaa", 1);
    expect("aaa", 1);
    for ((path, text), fills) in inputs.iter().zip(["bbaa", "bbbba", "bbbbbb"]).zip(2..) {
        fs::write(path, "bb").unwrap();
        expect(text, fills);
    }
    expect("bbbbbb", 4);
}
