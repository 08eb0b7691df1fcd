//! Cuts the power under a `Wal` on real files. The sweeps in memory stop above the driver that makes the system calls.

use std::path::Path;

use samestep_test_support::child;
use samestep_test_support::power::{self, Writer};
use samestep_wal::{Error, Index, Options, Wal};

use crate::model::{ByIndex, Call, contents, try_run};
use crate::support::small;

/// Continues the work of an interrupted process, and ends without closing the log.
fn append_and_prune() -> Result<(), Error> {
    let (wal, _) = Wal::open(LOG, options())?;
    for seed in u8::try_from(wal.next_index().get()).unwrap()..=5 {
        try_run(&wal, Call::Append { seed, len: 30 })?;
        if seed == 3 {
            wal.prune_through(Index::new(2))?;
        }
    }
    wal.prune_through(Index::new(2))?;
    std::mem::forget(wal);
    Ok(())
}

#[test]
fn a_log_in_new_directories_survives_power_cuts_kills_and_errors() {
    child::enter(|| power::exit_on_error(append_and_prune()));
    let _alone = crate::alone();
    let read =
        |root: &Path| contents(&mut Wal::open(root.join(LOG), options()).unwrap().0, ByIndex::Too).unwrap();
    let check_intact = &|root: &Path| drop(read(root));
    let result = &|root: &Path| assert_eq!(read(root).entries.into_keys().collect::<Vec<_>>(), [3, 4, 5]);
    Writer { command: &child::command, check_intact, result, refusals: &["Locked"] }
        .sweep(power::scratch().path());
}

fn options() -> Options {
    small().force_rotate_every(2)
}

const LOG: &str = "new/too/log";
