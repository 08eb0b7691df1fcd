//! Opens an LMDB environment for writing. No other module maps a file.
#![expect(
    unsafe_code,
    reason = "LMDB maps the file, and only locks can keep other programs from changing it"
)]

use std::path::Path;

use heed::{Env, EnvFlags, EnvOpenOptions};

/// Opens the environment in the directory `dir` read-write, with LMDB's locks on.
///
/// The caller must hold the log's lock file for writing, and must have checked that no page is missing which LMDB may
/// touch.
pub(crate) fn open(dir: &Path, map_bytes: usize) -> Result<Env, heed::Error> {
    let mut options = EnvOpenOptions::new();
    // The size of the map must be a multiple of the page size, on every host.
    let map_bytes = map_bytes.checked_next_multiple_of(PAGE_BYTES_MAX).unwrap_or(map_bytes);
    options.map_size(map_bytes).max_dbs(TABLES_MAX);
    // SAFETY: no other program changes the file while it is mapped. `EpochWriter`, the only caller, holds the log's
    // lock file exclusively. LMDB's own locks exclude other programs that use LMDB. The file has every page that its
    // meta pages refer to, as `DataFile::open` has checked under the lock.
    unsafe { options.open(dir) }
}

/// Lets LMDB write the first meta pages to the empty file `path`, and syncs it.
///
/// The caller must hold the log's lock file for writing, and `path` must be a temporary name that no other code opens.
pub(crate) fn initialize(path: &Path) -> Result<(), heed::Error> {
    let mut options = EnvOpenOptions::new();
    // SAFETY: only this function opens the file, so it needs no lock file.
    unsafe { options.map_size(PAGE_BYTES_MAX * 2).flags(EnvFlags::NO_SUB_DIR | EnvFlags::NO_LOCK) };
    // SAFETY: no other program changes the file while it is mapped, because the caller holds the log's lock file.
    let env = unsafe { options.open(path) }?;
    let synced = env.force_sync();
    env.prepare_for_closing().wait();
    synced
}

/// A table of events and several tables of pairs. Each costs LMDB less than 200 bytes.
const TABLES_MAX: u32 = 32;
/// The largest page size of any host.
const PAGE_BYTES_MAX: usize = 0x1_0000;
