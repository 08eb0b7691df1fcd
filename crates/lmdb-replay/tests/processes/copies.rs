//! Exports and imports piers, also while a ship or another export runs.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::UNIX_EPOCH;

use samestep_lmdb_replay::lock::ProcessIds;
use samestep_lmdb_replay::vere::maintain::{Appender, Live, export, files_to_copy};
use samestep_lmdb_replay::vere::{Access, DiskVersion, Pier, StoredEvent};

use crate::cli::stdout;
use crate::model::{
    WRITE, append, command, events, jam, make_pier, make_three_epochs, put_snapshot, run, scratch, text, tree,
};

/// A copy has the same log. Copying over another log is refused.
#[test]
fn export_and_import_round_trip() {
    let dir = scratch();
    let [root, copy, back] = ["pier", "copy", "back"].map(|name| dir.path().join(name));
    make_three_epochs(&root);
    assert!(run(&["export", text(&root), text(&copy)]).status.success());
    assert_eq!(events(&copy), events(&root));
    assert!(run(&["import", text(&copy), text(&back)]).status.success());
    assert_eq!(events(&back), events(&root));
    append(&root, 70);
    assert_eq!(run(&["export", text(&root), text(&copy)]).status.code(), Some(1));
    assert_eq!(run(&["import", text(&root), text(&back)]).status.code(), Some(1));
    assert_eq!(events(&back).len(), 61);
    // A corrupt copy cannot be imported.
    let data = copy.join(".urb/log/0i0/data.mdb");
    fs::OpenOptions::new().write(true).open(&data).unwrap().set_len(3 * 4096).unwrap();
    let fresh = dir.path().join("fresh");
    assert_eq!(run(&["import", text(&copy), text(&fresh)]).status.code(), Some(2));
    assert!(!fresh.join(".urb").exists());
}

/// With `--dry-run`, a copy refuses the same directories as without, and says the same.
#[test]
fn a_dry_run_refuses_like_the_copy() {
    let dir = scratch();
    let [root, copy, other, none, new] =
        ["pier", "copy", "other", "none", "new"].map(|name| dir.path().join(name));
    make_three_epochs(&root);
    make_pier(&other, DiskVersion::Epochs, 9);
    for name in ["export", "import", "salvage"] {
        for (from, to) in [(&none, &new), (&root, &other)] {
            let [dry, real] = [&["--dry-run"][..], &["--json"]].map(|options| {
                let output = run(&[&[name, text(from), text(to)], options].concat());
                (output.status.code(), stdout(&output), String::from_utf8(output.stderr).unwrap())
            });
            assert_eq!((dry.0, dry.1.as_str()), (Some(1), ""), "{name}: {}", dry.2);
            assert_eq!(dry, real, "{name}");
        }
        assert!(run(&[name, text(&root), text(&new), "--dry-run"]).status.success(), "{name}");
        assert!(!new.exists(), "{name}");
    }
    assert!(run(&["export", text(&root), text(&copy)]).status.success());
    for name in ["export", "import"] {
        let again = stdout(&run(&[name, text(&root), text(&copy), "--dry-run"]));
        assert_eq!(again, format!("nothing to do: {} is a copy already\n", copy.display()), "{name}");
    }
}

/// An export of a log that is being written is consistent: it is a prefix of the later log.
#[test]
fn export_of_a_live_log_is_one_state() {
    let dir = scratch();
    let [root, copy] = ["pier", "copy"].map(|name| dir.path().join(name));
    make_pier(&root, DiskVersion::Epochs, 50);
    assert!(run(&["export", text(&root), text(&copy)]).status.success());
    fs::remove_dir_all(&copy).unwrap();
    let held = Pier::open(&root, Access::Write, ProcessIds::Honour).unwrap();
    assert_eq!(run(&["export", text(&root), text(&copy)]).status.code(), Some(3));
    let mut appender = Appender::open(&held, WRITE).unwrap();
    for round in 0..10 {
        let mut export = command(&["export", "--live", text(&root), text(&copy)]);
        let mut export = export.stdout(Stdio::piped()).spawn().unwrap();
        // Append one event before the copy and one for each file that it begins, so that some come in the middle of it.
        for line in BufReader::new(export.stdout.take().unwrap()).lines() {
            let jam = jam(appender.last() + 1);
            appender.append(&[StoredEvent { mug: 5, jam: &jam }]).unwrap();
            drop(line);
        }
        assert!(export.wait().unwrap().success(), "round {round}");
        let found = events(&copy);
        assert!(found.len() >= 50 && found.len() as u64 <= appender.last(), "round {round}");
        assert!(found.iter().all(|(number, value)| value[4..] == jam(*number)), "round {round}");
        fs::remove_dir_all(&copy).unwrap();
    }
    assert!(appender.last() > 60);
}

/// If a ship saves its snapshot during an export, all files of the copied snapshot belong to one save.
#[test]
fn an_exported_snapshot_is_of_one_save() {
    let temp = scratch();
    let [root, copy] = ["pier", "copy"].map(|name| temp.path().join(name));
    make_pier(&root, DiskVersion::Epochs, 50);
    let chk = root.join(".urb/chk");
    put_snapshot(&chk, 40);
    for name in ["north.bin", "south.bin"] {
        // The save below then changes the time of the file, even if the clock of the file system is coarse.
        let file = fs::OpenOptions::new().write(true).open(chk.join(name)).unwrap();
        file.set_modified(UNIX_EPOCH).unwrap();
    }
    let copied = export(&root, &copy, Live::Allow, ProcessIds::Honour, |file| {
        // At this time, north.bin is already copied.
        if file.ends_with("chk/south.bin") {
            put_snapshot(&chk, 50);
        }
    });
    assert_eq!(copied.unwrap().retries, 1);
    for name in ["north.bin", "south.bin"] {
        let [saved, copied] = [&chk, &copy.join(".urb/chk")].map(|dir| fs::read(dir.join(name)).unwrap());
        assert!(saved == copied, "{name}");
    }
}

/// If a ship finishes a save during an export, the copy does not have the files that the ship removed.
#[test]
fn an_export_during_a_save_succeeds() {
    let dir = scratch();
    let [root, copy] = ["pier", "copy"].map(|name| dir.path().join(name));
    make_pier(&root, DiskVersion::Epochs, 50);
    let patch = root.join(".urb/chk/control.bin");
    fs::write(&patch, "patch").unwrap();
    let copied = export(&root, &copy, Live::Allow, ProcessIds::Honour, |file| {
        // At this time, control.bin is already copied.
        if file.ends_with("chk/south.bin") {
            fs::remove_file(&patch).unwrap();
        }
    });
    assert_eq!(copied.unwrap().files, files_to_copy(&root).unwrap());
    assert!(!copy.join(".urb/chk/control.bin").exists());
}

/// An epoch that is a link to a directory elsewhere is copied with its events.
#[test]
fn symlinked_epoch_is_exported() {
    let dir = scratch();
    let [root, copy, elsewhere] = ["pier", "copy", "elsewhere"].map(|name| dir.path().join(name));
    make_three_epochs(&root);
    let epoch = root.join(".urb/log/0i0");
    fs::rename(&epoch, &elsewhere).unwrap();
    std::os::unix::fs::symlink(&elsewhere, &epoch).unwrap();
    assert!(run(&["export", text(&root), text(&copy)]).status.success());
    assert_eq!(events(&root).len(), 61);
    assert_eq!(events(&copy), events(&root));
    assert!(!copy.join(".urb/log/0i0").is_symlink());
}

/// While an export runs, another one to the same directory is refused. It does not remove the unfinished copy.
#[test]
fn one_export_at_a_time_to_one_dir() {
    let dir = scratch();
    let [root, copy] = ["pier", "copy"].map(|name| dir.path().join(name));
    make_three_epochs(&root);
    let mut second = None;
    let copied = export(&root, &copy, Live::Refuse, ProcessIds::Honour, |_| {
        if second.is_none() {
            second = Some(run(&["export", text(&root), text(&copy)]).status.code());
        }
    });
    assert!(copied.is_ok(), "{copied:?}");
    assert_eq!(second, Some(Some(3)));
    assert_eq!(events(&copy), events(&root));
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2, "no lock file is left");
}

/// A ship can write to the snapshot of an imported pier, even if the files of the copy were protected from changes.
#[test]
fn an_import_of_read_only_files_can_be_written() {
    let dir = scratch();
    let [root, copy, back] = ["pier", "copy", "back"].map(|name| dir.path().join(name));
    make_three_epochs(&root);
    assert!(run(&["export", text(&root), text(&copy)]).status.success());
    let protected = Command::new("chmod").args(["-R", "a-w", text(&copy)]).status().unwrap();
    assert!(protected.success());
    let imported = run(&["import", text(&copy), text(&back)]);
    assert!(imported.status.success(), "{imported:?}");
    for name in [".urb/chk/north.bin", ".urb/chk/south.bin", ".urb/log/data.mdb"] {
        assert!(!fs::metadata(back.join(name)).unwrap().permissions().readonly(), "{name}");
    }
    // So that the directory can be removed.
    assert!(Command::new("chmod").args(["-R", "u+w", text(&copy)]).status().unwrap().success());
}

/// The target of a copy can be a bare name. A second copy finds nothing to do. A copy over another log is refused.
#[test]
fn export_to_a_bare_name() {
    let dir = scratch();
    make_three_epochs(&dir.path().join("zod"));
    let run = |words: &[&str]| command(words).current_dir(dir.path()).output().unwrap();
    let exported = run(&["export", "zod", "backup"]);
    assert!(exported.status.success(), "{exported:?}");
    assert_eq!(events(&dir.path().join("backup")).len(), 61);
    let again = run(&["export", "zod", "backup"]);
    assert_eq!(
        (again.status.code(), stdout(&again).as_str()),
        (Some(0), "nothing to do: backup is a copy already\n")
    );
    let imported = run(&["import", "backup", "again"]);
    assert!(imported.status.success(), "{imported:?}");
    assert!(run(&["salvage", "backup", "saved"]).status.success());
    let names: Vec<_> = fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(names.len(), 4, "{names:?}");
}

/// If a page of the log cannot be read, the error is that of the disk, not corruption.
#[test]
#[cfg(target_os = "linux")]
fn export_reports_read_errors() {
    let dir = scratch();
    let source = include_str!("../c/fail_reads.c");
    let library = samestep_test_support::c::compile_preload(dir.path(), "fail_reads", source);
    let [root, copy] = ["pier", "copy"].map(|name| dir.path().join(name));
    make_pier(&root, DiskVersion::Epochs, 60);
    // Only the last page of the epoch fails. The file beside the epochs is shorter.
    let last_page = fs::metadata(root.join(".urb/log/0i0/data.mdb")).unwrap().len() - 4096;
    let mut export = command(&["export", text(&root), text(&copy)]);
    export.env("LD_PRELOAD", library).env("FAIL_FROM", last_page.to_string());
    let output = export.output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(5) && said.contains("Input/output error"), "{output:?}");
}

/// If a copy does not fit on the disk, it is removed, and the error is that of the disk.
#[test]
fn a_copy_that_does_not_fit_is_removed() {
    let dir = scratch();
    let [root, copy] = ["pier", "copy"].map(|name| dir.path().join(name));
    make_three_epochs(&root);
    // The size limit for files is 8 KiB. The first snapshot and each data file are larger.
    let script = "ulimit -f 16; trap '' XFSZ; exec \"$0\" export \"$1\" \"$2\"";
    let program = env!("CARGO_BIN_EXE_samestep-lmdb");
    let output = Command::new("sh").args(["-c", script, program, text(&root), text(&copy)]).output().unwrap();
    assert_eq!(output.status.code(), Some(5), "{output:?}");
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(said.contains("File too large"), "{said}");
    let names: Vec<_> = fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(names, ["pier"]);
}

/// Each command fails on the size limit for files, at its first write or in the middle.
#[test]
fn failed_command_removes_only_its_own_files() {
    let dir = scratch();
    let [root, home] = ["pier", "home"].map(|name| dir.path().join(name));
    make_three_epochs(&root);
    put_snapshot(&root.join(".urb/chk"), 61);
    fs::create_dir_all(home.join("empty")).unwrap();
    fs::write(home.join("notes"), "the user's").unwrap();
    let (before, names) = (tree(dir.path()), || ["empty", "new"].map(|name| home.join(name).exists()));
    let (pier, targets) = (text(&root), [home.clone(), home.join("empty"), home.join("new/deep")]);
    let copies = targets.iter().flat_map(|to| ["import", "salvage"].map(|name| vec![name, pier, text(to)]));
    for words in copies.chain([vec!["roll", pier, "--snapshot-at", "61"]]) {
        for blocks in ["0", "16"] {
            let script = "ulimit -f $0; trap '' XFSZ; exec \"$@\"";
            let mut shell = Command::new("sh");
            let output =
                shell.args(["-c", script, blocks, env!("CARGO_BIN_EXE_samestep-lmdb")]).args(&words).output();
            assert_eq!(output.unwrap().status.code(), Some(5), "{words:?}");
            assert_eq!((tree(dir.path()), names()), (before.clone(), [true, false]), "{words:?} {blocks}");
        }
    }
}

#[test]
fn export_refuses_a_missing_epoch_unless_it_was_chopped_or_salvaged() {
    for (epoch, missing) in
        [("0i0", None), ("0i40", Some("events 41 to 60")), ("0i60", Some("events 61 to 61"))]
    {
        let dir = scratch();
        let [mut root, copy, saved] = ["pier", "copy", "saved"].map(|name| dir.path().join(name));
        make_three_epochs(&root);
        fs::remove_dir_all(root.join(".urb/log").join(epoch)).unwrap();
        if let Some(missing) = missing {
            crate::overlap::assert_refused(dir.path(), &["export", text(&root), text(&copy)], 2, missing);
            let ship = Pier::open(&root, Access::Write, ProcessIds::Honour).unwrap();
            let live = run(&["export", "--live", text(&root), text(&copy)]);
            assert!(live.status.code() == Some(2) && !copy.exists(), "{live:?}");
            drop(ship);
            assert_eq!(run(&["salvage", text(&root), text(&saved)]).status.code(), Some(2));
            root = saved;
        }
        let output = run(&["export", text(&root), text(&copy)]);
        assert!(output.status.success(), "{epoch}: {output:?}");
    }
}

/// An old epoch was moved to a disk that is not mounted.
#[test]
fn an_export_does_not_omit_a_dangling_link() {
    let dir = scratch();
    let [root, copy] = ["pier", "copy"].map(|name| dir.path().join(name));
    make_three_epochs(&root);
    fs::remove_dir_all(root.join(".urb/log/0i0")).unwrap();
    std::os::unix::fs::symlink(dir.path().join("unmounted"), root.join(".urb/log/0i0")).unwrap();
    let output = run(&["export", text(&root), text(&copy)]);
    assert!(output.status.code() == Some(5) && !copy.exists(), "{output:?}");
}
