//! Five storage libraries under crashes: heed, sled, and our wal, lmdb-log and uring-rt.

mod heed;
mod lmdb_log;
mod sled;
mod uring;
mod wal;
