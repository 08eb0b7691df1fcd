//! The records of a snapshot: its header, the metadata, the outbox, and the parts of the machine. A backup is a snapshot.

use std::path::{Path, PathBuf};

use samestep_emission::Outbox;
use samestep_provider_traits::StorageProvider;

use super::Directory;
use super::blocks::MADE;
use crate::consensus::state::{Header, Image, Metadata, State, check_version};
use crate::error::Error;
use crate::machine::Machine;
use crate::records::{self, encode};

impl<S: StorageProvider> Directory<S> {
    /// Makes `image` durable. Returns its header, and the length of its file.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`].
    pub async fn save(&self, image: Image) -> Result<(Header, u64), Error> {
        let path = self.snapshot_path(image.header.index);
        self.write_image(image, self.path.join(MADE), &path).await
    }

    /// Reads the snapshot at `index`. Returns its header, its state, and the length of its file.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`], [`Error::Machine`] or [`Error::Outdated`].
    pub async fn load<M: Machine>(&self, index: u64) -> Result<(Header, State<M>, u64), Error> {
        let loaded = self.read_image(self.snapshot_path(index)).await?;
        if loaded.0.index != index {
            return Err(Error::storage(self.snapshot_path(index), "it is corrupt, or was renamed"));
        }
        Ok(loaded)
    }

    /// Writes the file `partial`, and renames it to `path`.
    pub(crate) async fn write_image(
        &self,
        image: Image,
        partial: PathBuf,
        path: &Path,
    ) -> Result<(Header, u64), Error> {
        let Image { header, metadata, outbox, parts } = image;
        let mut file = self.write_blocks(partial).await?;
        let own = [(HEADER, encode(&header)), (METADATA, encode(&metadata)), (OUTBOX, outbox)];
        let mut block = Vec::new();
        for (kind, bytes) in own.into_iter().chain(parts.map(|part| (PART, part))) {
            let mut rest = &bytes[..];
            loop {
                if block.len() >= BLOCK_BYTES {
                    file.write(&block).await?;
                    block.clear();
                }
                let piece;
                (piece, rest) = rest.split_at(rest.len().min(BLOCK_BYTES));
                records::push(&mut block, |out| {
                    out.push(if rest.is_empty() { kind } else { PIECE });
                    out.extend_from_slice(piece);
                });
                if rest.is_empty() {
                    break;
                }
            }
        }
        file.write(&block).await?;
        Ok((header, file.finish(path).await?))
    }

    pub(super) async fn read_image<M: Machine>(
        &self,
        path: PathBuf,
    ) -> Result<(Header, State<M>, u64), Error> {
        let missing = Error::storage(&path, "the file is missing");
        let mut file = self.read_blocks(path).await?.ok_or(missing)?;
        let (mut header, mut metadata) = (Header::default(), Metadata::default());
        let (mut outbox, mut machine, mut pieces) = (Vec::new(), M::default(), Vec::new());
        while let Some(block) = file.next().await? {
            let mut rest = &block[..];
            while !rest.is_empty() {
                let record = records::take(&mut rest).and_then(<[u8]>::split_first);
                let (&kind, mut bytes) = record.ok_or_else(|| file.corrupt())?;
                if kind == PIECE || !pieces.is_empty() {
                    pieces.extend_from_slice(bytes);
                    bytes = &pieces;
                }
                match kind {
                    PIECE => continue,
                    HEADER => header = postcard::from_bytes(bytes).map_err(|_| file.corrupt())?,
                    METADATA => {
                        metadata = postcard::from_bytes(bytes).map_err(|_| file.corrupt())?;
                        check_version::<M>(metadata.version)?;
                    }
                    OUTBOX => outbox.extend_from_slice(bytes),
                    PART => machine
                        .restore(bytes)
                        .map_err(|error| Error::Machine { index: header.index, source: error.into() })?,
                    _ => return Err(file.corrupt()),
                }
                pieces.clear();
            }
        }
        let outbox = Outbox::restore(&outbox).map_err(|error| Error::storage(&file.path, error))?;
        let members = header.members.clone();
        Ok((header, State { machine, outbox, members, metadata }, file.len))
    }
}

// The first byte of a record.
const HEADER: u8 = 1;
const OUTBOX: u8 = 2;
const PART: u8 = 3;
/// The next record continues this one.
const PIECE: u8 = 4;
const METADATA: u8 = 5;
/// Maximum length of a piece. A block ends with the record that reaches this size.
const BLOCK_BYTES: usize = 256 << 10;
