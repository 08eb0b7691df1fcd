//! Each read of a data file fails once. The error must reach the caller, and must not look like corruption.

use std::cell::Cell;
use std::io;
use std::sync::Arc;

use samestep_lmdb_log::{DataFile, MetaChoice, OpenError, ReadAt, ReadError, structure};

/// Fails the call with the number `failing`, from 0.
struct Faulty {
    bytes: Vec<u8>,
    failing: usize,
    calls: Cell<usize>,
}

impl Faulty {
    fn count(&self) -> io::Result<()> {
        let call = self.calls.replace(self.calls.get() + 1);
        if call == self.failing { Err(io::Error::other("bad sector")) } else { Ok(()) }
    }
}

impl ReadAt for Faulty {
    fn byte_len(&self) -> io::Result<u64> {
        self.count().and(self.bytes.byte_len())
    }

    /// A failed read still yields the right bytes, so that only the error shows the failure.
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.count().and(self.bytes.read_exact_at(buf, offset))
    }
}

/// Opens and checks a file, and reads its meta pages again. Returns whether a call has reported an I/O error.
fn reports_io_error(reader: Arc<Faulty>, choice: MetaChoice) -> bool {
    match DataFile::with_reader(reader, choice) {
        Ok(file) => {
            matches!(file.reread_metas(), Err(OpenError::Io(_)))
                || matches!(structure::check(&file), Err(ReadError::Io { .. }))
        }
        Err(error) => matches!(error, OpenError::Io(_)),
    }
}

#[test]
fn no_read_error_is_ignored() {
    let sound = crate::crafted_pages::file(PAGE);
    let changed = |change: fn(&mut Vec<u8>)| {
        let mut bytes = sound.clone();
        change(&mut bytes);
        bytes
    };
    let files = [
        ("sound", sound.clone()),
        ("first meta page corrupt", changed(|file| file[16] = 0)),
        ("second meta page corrupt", changed(|file| file[PAGE + 16] = 0)),
        ("failed commit", changed(|file| file.copy_within(PAGE + 88..PAGE + 136, 88))),
        ("truncated", changed(|file| file.truncate(file.len() - PAGE))),
        ("32-bit", include_bytes!("../golden/32-bit.mdb").to_vec()),
    ];
    for (name, bytes) in files {
        for choice in [MetaChoice::Newest, MetaChoice::Surviving] {
            let faulty = |failing| Faulty { bytes: bytes.clone(), failing, calls: Cell::new(0) };
            #[expect(clippy::arc_with_non_send_sync, reason = "`DataFile` takes an `Arc`")]
            let run = |failing| {
                let reader = Arc::new(faulty(failing));
                (reports_io_error(Arc::clone(&reader), choice), reader.calls.get())
            };
            let (is_reported, calls) = run(usize::MAX);
            assert!(!is_reported && calls > 2, "{name}, {choice:?}");
            let ignored: Vec<usize> = (0..calls).filter(|failing| !run(*failing).0).collect();
            assert_eq!(ignored, [0; 0], "{name}, {choice:?}");
        }
    }
}

const PAGE: usize = 4096;
