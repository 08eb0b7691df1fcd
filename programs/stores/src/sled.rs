//! The numbers are the keys of a sled tree, which writes from a thread pool.

use std::fs::{self, File};

use programs_common::{Fallible, sync_directory};
use sled::{Config, Db};

pub(crate) fn main() -> Fallible {
    remove_partial_snapshots()?;
    serve(flush_and_sync)
}

/// sled writes a snapshot under a temporary name at each start. After a crash, it reads that file as its newest one.
pub(crate) fn remove_partial_snapshots() -> Fallible {
    if fs::exists("register")? {
        for entry in fs::read_dir("register")? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "generating") {
                fs::remove_file(path)?;
            }
        }
    }
    Ok(())
}

/// On Linux, `flush` calls only `sync_file_range`, which makes nothing durable.
pub(crate) fn flush_and_sync(register: &Db) -> sled::Result<()> {
    register.flush()?;
    Ok(File::open("register/db")?.sync_all()?)
}

pub(crate) fn serve(commit: fn(&Db) -> sled::Result<()>) -> Fallible {
    let open = |path| Config::new().path(path).segment_size(1 << 14).open();
    // sled syncs neither its configuration file nor its directory.
    programs_common::create_atomically("register", |draft| Ok(open(draft.to_owned())?.flush().map(drop)?))?;
    let register = open("register".into())?;
    sync_directory("register")?;
    let keys = register.iter().keys();
    let numbers = keys.map(|key| Ok(u32::from_be_bytes((*key?).try_into()?))).collect::<Fallible<_>>()?;
    crate::serve(numbers, |number| {
        register.insert(number.to_be_bytes(), &register.generate_id()?.to_be_bytes())?;
        Ok(commit(&register)?)
    })
}
