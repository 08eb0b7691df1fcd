//! Storage libraries under crashes: heed, jammdb, persy, sled, and our wal, lmdb-log and uring-rt.

mod heed;
mod jammdb;
mod lmdb_log;
mod persy;
mod sled;
mod uring;
mod wal;
