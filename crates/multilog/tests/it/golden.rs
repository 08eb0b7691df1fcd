//! The files that the first version of each format wrote still open. Never regenerate them.

use std::path::Path;

use samestep_multilog::{Error, Index, MultiLog};

use crate::copy_files;
use crate::model::{Model, small};
use crate::scratch;

/// The files have 48 steps of the workload. Entry 2 of log 1 was corrupt when a rewrite reached it.
#[test]
fn format_1_opens_and_continues() {
    let dir = scratch();
    copy_files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/v1"), dir.path());
    let (logs, _) = MultiLog::open(dir.path(), small()).unwrap();
    assert!(matches!(logs.read(1, Index::new(2)), Err(Error::Corrupt { log: 1, .. })));
    assert_eq!(logs.read(1, Index::new(1)).unwrap().aux, 13);

    let (mut model, prune) = (Model::after_steps(48), [(1, crate::model::Op::Prune(2))]);
    logs.write(crate::model::batch(&prune)).unwrap();
    model.apply(&prune).unwrap();
    assert_eq!(Model::read(&logs).unwrap(), model);
    (0..40).for_each(|_| logs.write(model.step()).unwrap());
    assert_eq!(Model::read(&logs).unwrap(), model);
}
