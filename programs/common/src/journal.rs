//! The durable state of the services that have no storage engine.

use std::fs::File;
use std::io::{self, Read, Write};

use crate::{or_exit, sync_directory};

/// An append-only file in the working directory. Each line has a checksum and one record.
pub struct Journal(File);

impl Journal {
    /// Opens or creates the file, and truncates a torn tail. Returns the records too, all of them durable.
    pub fn open(name: &str) -> io::Result<(Self, Vec<String>)> {
        let mut file = File::options().read(true).append(true).create(true).open(name)?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        let records: Vec<String> = bytes.split_inclusive(|&byte| byte == b'\n').map_while(decode).collect();
        file.set_len(records.iter().map(|record| encode(record).len() as u64).sum())?;
        file.sync_all()?;
        sync_directory(".")?;
        Ok((Self(file), records))
    }

    /// Appends a record, and returns when it is durable. Ends the process if the disk fails.
    pub fn append(&mut self, record: &str) {
        assert!(!record.contains('\n'), "a record must be one line");
        or_exit(self.0.write_all(encode(record).as_bytes()));
        or_exit(self.0.sync_data());
    }
}

fn encode(record: &str) -> String {
    let checksum = record.bytes().fold(1_u32, |sum, byte| sum.wrapping_mul(257).wrapping_add(byte.into()));
    format!("{checksum:08x} {record}\n")
}

fn decode(line: &[u8]) -> Option<String> {
    let line = str::from_utf8(line).ok()?;
    let (_, record) = line.strip_suffix('\n')?.split_once(' ')?;
    (encode(record) == line).then(|| record.to_owned())
}
