//! A library that is loaded before the C library makes fsync fail.

use std::fs;

use samestep_test_support::{c, child};
use samestep_wal::{Index, OpenError, Wal};

use crate::model::{ByIndex, Call, CallError, contents, run};
use crate::real_faults::strict;

/// The source of the preloaded library. It makes call number `FAIL_AT` of fsync and fdatasync fail.
const SHIM: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdlib.h>
static int count;
static int fails(void) {
    const char *at = getenv("FAIL_AT");
    return at != NULL && count++ == atoi(at);
}
int fsync(int fd) {
    if (fails()) { errno = EIO; return -1; }
    return ((int (*)(int)) dlsym(RTLD_NEXT, "fsync"))(fd);
}
int fdatasync(int fd) {
    if (fails()) { errno = EIO; return -1; }
    return ((int (*)(int)) dlsym(RTLD_NEXT, "fdatasync"))(fd);
}
"#;

/// The program of the child that uses the library.
fn append_until_poisoned() {
    let acked = match Wal::open("log", strict()) {
        Ok((mut wal, _)) => {
            let mut acked = 0;
            for seed in 1..=8 {
                match run(&mut wal, Call::Append { seed, len: 30 }) {
                    Ok(()) => acked += 1,
                    Err(CallError::Poisoned) => {
                        assert!(matches!(
                            run(&mut wal, Call::Append { seed, len: 3 }),
                            Err(CallError::Poisoned)
                        ));
                        assert!(matches!(run(&mut wal, Call::Sync), Err(CallError::Poisoned)));
                        break;
                    }
                    Err(CallError::NoSpace) => panic!("EIO is not a full disk"),
                }
            }
            acked
        }
        Err(OpenError::Disk(_)) => 0,
        Err(error) => panic!("{error}"),
    };
    fs::write("acked", acked.to_string()).unwrap();
}

/// The system call itself fails, so the test covers everything above the kernel.
#[test]
fn an_fsync_that_the_kernel_fails_poisons() {
    child::enter(append_until_poisoned);
    let _alone = crate::alone();
    let temp = tempfile::tempdir().unwrap();
    let library = c::compile_preload(temp.path(), "fail_fsync", SHIM);
    let mut poisoned = 0;
    for at in 0..40 {
        let dir = temp.path().join(format!("log-{at}")).join("log");
        fs::create_dir(dir.parent().unwrap()).unwrap();
        let child = child::command()
            .current_dir(dir.parent().unwrap())
            .env("LD_PRELOAD", &library)
            .env("FAIL_AT", at.to_string())
            .output()
            .unwrap();
        assert!(child.status.success(), "call {at}: {}", String::from_utf8_lossy(&child.stderr));
        let acked: u64 = fs::read_to_string(dir.with_file_name("acked")).unwrap().parse().unwrap();
        let (mut wal, _) = Wal::open(&dir, strict()).unwrap();
        let last = wal.last_index().map_or(0, Index::get);
        assert!(last == acked || last == acked + 1, "call {at}: {acked} acknowledged, {last} found");
        contents(&mut wal, ByIndex::Too).unwrap();
        poisoned += usize::from(acked < 8);
    }
    assert!(poisoned > 10, "the failures are felt: {poisoned}");
}
