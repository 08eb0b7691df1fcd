//! Files of a log that a user cannot read.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::process::Command;

use super::{flip, log, run, segment};
use crate::dirs::USER;

/// Removes the permission from each file in turn. The message names the file and the next step, and reports no
/// corruption.
#[test]
fn a_file_that_cannot_be_read_is_not_corrupt() {
    let _alone = crate::alone();
    let (temp, dir) = log(true);
    fs::set_permissions(temp.path(), Permissions::from_mode(0o755)).unwrap();
    // The other user may have no access to the target directory.
    let program = temp.path().join("samestep-wal");
    fs::copy(env!("CARGO_BIN_EXE_samestep-wal"), &program).unwrap();
    let files: Vec<fs::DirEntry> = fs::read_dir(&dir).unwrap().collect::<Result<_, _>>().unwrap();
    let user = chown(&dir, Some(USER), Some(USER)).is_ok().then_some(USER);
    for file in &files {
        if user.is_some() {
            chown(file.path(), user, user).unwrap();
        }
    }
    for file in files {
        let name = file.file_name().into_string().unwrap();
        if file.path().extension().is_some_and(|extension| extension == "idx") {
            continue;
        }
        fs::set_permissions(file.path(), Permissions::from_mode(0o000)).unwrap();
        for command in ["inspect", "verify", "dump"] {
            let mut run = Command::new(&program);
            run.args([command, "log"]).current_dir(temp.path());
            if let Some(user) = user {
                run.uid(user).gid(user);
            }
            let out = run.output().unwrap();
            let message = String::from_utf8(out.stderr).unwrap();
            assert_eq!(out.status.code(), Some(5), "{command} without {name}: {message}");
            assert!(message.contains(&name) && message.contains("the user that owns"), "{message}");
        }
        fs::set_permissions(file.path(), Permissions::from_mode(0o600)).unwrap();
    }
}

#[test]
fn copies_of_a_private_segment_are_private() {
    let _alone = crate::alone();
    let (temp, dir) = log(true);
    fs::set_permissions(segment(&dir, 3), Permissions::from_mode(0o600)).unwrap();
    assert!(run(&dir, &["export", "log", "copy"]).starts_with("exit 0"));
    flip(&segment(&dir, 3), 4096 + 48 + 40 + 3);
    let repair = ["repair", "log", "--loss-budget", "4096", "--accept-damage", "--apply"];
    assert!(run(&dir, &repair).starts_with("exit 0"));
    for copy in [temp.path().join("copy"), dir.join("quarantine/1")] {
        for path in [segment(&copy, 3), copy] {
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o077, 0, "{}", path.display());
        }
    }
}

#[test]
fn directories_of_copies_are_private_even_if_the_log_is_not() {
    let _alone = crate::alone();
    let (temp, dir) = log(true);
    fs::set_permissions(&dir, Permissions::from_mode(0o755)).unwrap();
    assert!(run(&dir, &["export", "log", "copy"]).starts_with("exit 0"));
    flip(&segment(&dir, 3), 4096 + 48 + 40 + 3);
    let repair = ["repair", "log", "--loss-budget", "4096", "--accept-damage", "--apply"];
    assert!(run(&dir, &repair).starts_with("exit 0"));
    for copy in [temp.path().join("copy"), dir.join("quarantine"), dir.join("quarantine/1")] {
        assert_eq!(fs::metadata(&copy).unwrap().permissions().mode() & 0o777, 0o700, "{}", copy.display());
    }
}

/// The segment may be on a disk that is not mounted. So it is not lost, and `repair` must not drop it.
#[test]
fn a_dangling_link_is_not_a_missing_segment() {
    let _alone = crate::alone();
    for number in [2, 3] {
        let (_temp, dir) = log(true);
        fs::remove_file(segment(&dir, number)).unwrap();
        std::os::unix::fs::symlink("unmounted", segment(&dir, number)).unwrap();
        let repair = ["repair", "log", "--loss-budget", "100000", "--accept-damage", "--apply"];
        for words in [&["verify", "log"][..], &["dump", "log"], &repair] {
            let said = run(&dir, words);
            assert!(!said.starts_with("exit 0") && said.contains("mount its disk"), "{words:?}: {said}");
            assert!(!said.contains("--accept-damage"), "{words:?}: {said}");
        }
        samestep_wal::Wal::open(&dir, crate::support::small()).unwrap_err();
        assert!(segment(&dir, number).is_symlink());
    }
}
