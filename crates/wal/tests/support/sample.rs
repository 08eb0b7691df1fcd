//! A small log for tests that corrupt it, and the possible results of reading it.

use samestep_wal::{CommitPolicy, Disk, Options, ReadError, Wal};

use crate::model::{ByIndex, Call, Model, contents, is_refusal, options, run};
use crate::support::disk::{Image, SimDisk};

/// Returns a log of five segments, closed or not, and its contents.
pub(crate) fn log(is_closed: bool) -> (Image, Model) {
    let disk = SimDisk::from_image(&Image::new());
    let (mut wal, _) = Wal::open_on(disk.clone(), options(CommitPolicy::StrictSync, Some(3))).unwrap();
    let mut model = Model::new();
    for call in CALLS {
        run(&mut wal, call).unwrap();
        model.apply(call);
    }
    if is_closed {
        wal.close().unwrap();
    }
    (disk.image(), model)
}

/// Options that accept any identity. A recovery starts small segments.
pub(crate) fn defaults() -> Options {
    let mut defaults = Options::default();
    defaults.segment_bytes = 8192;
    defaults
}

/// Opens `image` and reads everything, in order and by index.
pub(crate) fn read_all(image: &Image, options: &Options) -> Result<Model, String> {
    read_on(SimDisk::from_image(image), options, ByIndex::Too)
}

/// The same on any disk. Returns the contents, or the error.
pub(crate) fn read_on<D: Disk + Send + 'static>(
    disk: D,
    options: &Options,
    by_index: ByIndex,
) -> Result<Model, String> {
    let (mut wal, _) = match Wal::open_on(disk, options.clone()) {
        Ok(opened) => opened,
        Err(error) => {
            assert!(is_refusal(&error), "{error}");
            return Err(error.to_string());
        }
    };
    contents(&mut wal, by_index).map_err(|error| {
        assert!(matches!(error, ReadError::Corrupt(_)), "{error}");
        error.to_string()
    })
}

/// The calls that create the log.
pub(crate) const CALLS: [Call; 9] = [
    Call::Append { seed: 1, len: 5 },
    Call::State { slot: 1, seed: 2 },
    Call::Append { seed: 4, len: 30 },
    Call::Batch { seed: 3, lens: [20, 0, 7] },
    Call::Truncate { back: 1 },
    Call::Append { seed: 9, len: 40 },
    Call::Append { seed: 10, len: 3 },
    Call::Append { seed: 11, len: 520 },
    Call::Append { seed: 12, len: 11 },
];
