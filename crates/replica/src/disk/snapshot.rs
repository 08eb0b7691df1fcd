//! The records of a snapshot: its header, the outbox, and the parts of the machine.

use samestep_emission::Outbox;
use samestep_provider_traits::StorageProvider;

use super::Directory;
use super::blocks::MADE;
use crate::consensus::state::{Header, Image, State};
use crate::error::Error;
use crate::machine::Machine;
use crate::records::{self, encode};

impl<S: StorageProvider> Directory<S> {
    /// Makes `image` durable. Returns its header, and the length of its file.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`] or [`Error::Machine`].
    pub async fn save(&self, image: Image) -> Result<(Header, u64), Error> {
        let Image { header, outbox, parts } = image;
        let mut file = self.write_blocks(MADE).await?;
        let outbox = outbox.chunks(BLOCK_BYTES).map(|chunk| (OUTBOX, chunk.to_vec()));
        let all = [(HEADER, encode(&header))].into_iter().chain(outbox).chain(parts.map(|part| (PART, part)));
        let mut block = Vec::new();
        for (kind, bytes) in all {
            if bytes.len() > PART_BYTES_MAX {
                let problem = format!("a part has {} bytes, but may have at most 8 MiB", bytes.len());
                return Err(Error::Machine {
                    index: header.index,
                    source: Box::<dyn std::error::Error + Send + Sync>::from(problem).into(),
                });
            }
            if block.len() >= BLOCK_BYTES {
                file.write(&block).await?;
                block.clear();
            }
            records::push(&mut block, |out| {
                out.push(kind);
                out.extend(bytes);
            });
        }
        file.write(&block).await?;
        let bytes = file.finish(header.index).await?;
        Ok((header, bytes))
    }

    /// Reads the snapshot at `index`. Returns its header, its state, and the length of its file.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`] or [`Error::Machine`].
    pub async fn load<M: Machine>(&self, index: u64) -> Result<(Header, State<M>, u64), Error> {
        let missing = || Error::storage(self.snapshot_path(index), "the file is missing");
        let mut file = self.read_blocks(index).await?.ok_or_else(missing)?;
        let (mut header, mut outbox, mut machine) = (None::<Header>, Vec::new(), M::default());
        while let Some(block) = file.next().await? {
            let mut rest = &block[..];
            while !rest.is_empty() {
                match records::take(&mut rest).and_then(<[u8]>::split_first) {
                    Some((&HEADER, bytes)) => header = postcard::from_bytes(bytes).ok(),
                    Some((&OUTBOX, bytes)) => outbox.extend_from_slice(bytes),
                    Some((&PART, bytes)) => {
                        machine
                            .restore(bytes)
                            .map_err(|error| Error::Machine { index, source: error.into() })?;
                    }
                    _ => return Err(file.corrupt()),
                }
            }
        }
        let header = header.filter(|header| header.index == index).ok_or_else(|| file.corrupt())?;
        let outbox = Outbox::restore(&outbox).map_err(|error| Error::storage(&file.path, error))?;
        let members = header.members.clone();
        Ok((header, State { machine, outbox, members }, file.len))
    }
}

// The first byte of a record.
const HEADER: u8 = 1;
const OUTBOX: u8 = 2;
const PART: u8 = 3;
/// A block ends with the record that reaches this size.
const BLOCK_BYTES: usize = 256 << 10;
const PART_BYTES_MAX: usize = 8 << 20;
