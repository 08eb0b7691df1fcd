//! Creates piers.

use std::path::Path;

use crate::vere::maintain::created::{NewDirs, refuse_existing};
use crate::vere::maintain::error::MaintainError;
use crate::vere::maintain::step::{Plan, Step, at};
use crate::vere::meta::Identity;
use crate::vere::pier::{Access, DiskVersion, LOG_DIR, Pier, SNAPSHOT_DIR};
use crate::vere::survey::{EPOC_FILE, VERE_FILE};
use samestep_lmdb_log::Layout;
use samestep_lmdb_log::WriteOptions;
use samestep_lmdb_log::lock::ProcessIds;

/// The properties of a new pier.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PierSpec {
    /// The identity of the ship.
    pub identity: Identity,
    /// How the pier stores its events: [`DiskVersion::Epochs`], or [`DiskVersion::Flat`] as in Vere up to 2.12.
    pub disk: DiskVersion,
    /// The format of the first epoch.
    pub format: EpochFormat,
    /// The version of Vere to name in `vere.txt`, such as "3.0". For information only.
    pub runtime: String,
    /// Options for writing with LMDB.
    pub write: WriteOptions,
}

/// The version of an epoch's format, which determines the files of its snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EpochFormat {
    /// Version 1, of Vere 3.x: a snapshot consists of the files `north.bin` and `south.bin`.
    NorthSouth,
    /// Version 2, of Vere 4.x: a snapshot consists of the file `image.bin`.
    Image,
}

impl EpochFormat {
    /// The version as text, `1` or `2`, as in the file `epoc.txt` of an epoch.
    pub fn text(self) -> &'static str {
        match self {
            Self::NorthSouth => "1",
            Self::Image => "2",
        }
    }
}

/// Creates a pier without events at `root`, and opens it for writing. The pier is durable on return.
///
/// If an earlier call was interrupted, the files that it left are removed. An existing directory is used if
/// it contains no log.
///
/// # Errors
///
/// [`Refusal::Exists`](super::Refusal::Exists) if there is a log, or another [`MaintainError`]. The directories that the call created are
/// then removed, unless the log is complete.
///
/// # Examples
///
/// ```
/// use samestep_lmdb_replay::vere::maintain::{Appender, EpochFormat, PierSpec, create_pier};
/// use samestep_lmdb_replay::vere::{DiskVersion, Identity, StoredEvent};
/// use samestep_lmdb_replay::WriteOptions;
///
/// let dir = tempfile::tempdir()?;
/// let spec = PierSpec {
///     identity: Identity { who: 0, is_fake: true, life: 1 },
///     disk: DiskVersion::Epochs,
///     format: EpochFormat::Image,
///     runtime: "4.0".to_owned(),
///     write: WriteOptions::default().map_bytes(1 << 20),
/// };
/// let pier = create_pier(dir.path(), &spec)?;
/// let boot = samestep_noun::Noun::from((1, 0, 0, 42)).jam(); // a formula that returns the kernel 42 at axis 7
/// let last = Appender::open(&pier, spec.write)?.append(&[StoredEvent { mug: 0, jam: &boot }])?;
/// assert_eq!(last, 1);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn create_pier(root: &Path, spec: &PierSpec) -> Result<Pier, MaintainError> {
    let log_dir = root.join(LOG_DIR);
    refuse_existing(&log_dir)?;
    let mut new_dirs = NewDirs::default();
    at(root, new_dirs.create_all(root))?;
    for dir in [".urb", ".urb/put", ".urb/get", SNAPSHOT_DIR] {
        let path = root.join(dir);
        at(&path, new_dirs.create_private(&path))?;
    }
    let building = root.join(".urb/.samestep-create");
    let epoch = building.join(Layout::VERE.epoch_name(0));
    let identity = spec.identity;
    let make_data =
        |dir: &Path, version| Step::MakeData { dir: dir.to_owned(), number: 0, version, identity };
    let mut steps = vec![Step::Remove(building.clone()), Step::MakeDir(building.clone())];
    if spec.disk == DiskVersion::Epochs {
        steps.extend([
            make_data(&building, 3),
            Step::MakeDir(epoch.clone()),
            make_data(&epoch, 3),
            Step::Text { dir: epoch.clone(), name: EPOC_FILE, text: spec.format.text().to_owned() },
            Step::Text { dir: epoch, name: VERE_FILE, text: spec.runtime.clone() },
        ]);
    } else {
        steps.push(make_data(&building, 1));
    }
    steps.push(Step::Rename { from: building, to: log_dir.clone() });
    let pier = Pier::lock_new(root, ProcessIds::Honour)?;
    let plan = Plan { steps, write: spec.write };
    let created = refuse_existing(&log_dir).and_then(|()| plan.checked(&pier)?.run(&pier, |_| {}));
    // After the rename, the log needs its directories even if the sync has failed.
    if log_dir.exists() {
        new_dirs.keep();
    }
    created?;
    drop(pier);
    Ok(Pier::open(root, Access::Write, ProcessIds::Honour)?)
}
