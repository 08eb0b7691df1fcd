//! The records of a snapshot: its header, the metadata, the outbox, and the parts of the machine. A backup is a snapshot.

use std::cell::OnceCell;
use std::io;
use std::path::{Path, PathBuf};

use samestep_emission::Outbox;
use samestep_provider_traits::StorageProvider;

use super::Directory;
use super::blocks::MADE;
use crate::consensus::state::{Header, Image, Metadata, State, check_version};
use crate::error::Error;
use crate::machine::Machine;
use crate::mechanisms::hashes::{Difference, StateHash};
use crate::records::{self, decode, encode};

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
        self.load_snapshot(index, false).await
    }

    pub(crate) async fn is_snapshot_missing(&self, index: u64) -> bool {
        let metadata = self.storage.metadata(&self.snapshot_path(index)).await;
        metadata.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    }

    pub(super) async fn load_snapshot<M: Machine>(
        &self,
        index: u64,
        checks_order: bool,
    ) -> Result<(Header, State<M>, u64), Error> {
        let loaded = self.read_image(self.snapshot_path(index), checks_order).await?;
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

    pub(super) async fn read_header(&self, path: PathBuf) -> Result<Header, Error> {
        let mut file = self.read_blocks(path).await?;
        let block = file.next().await?.unwrap_or_default();
        let header =
            records::take(&mut &block[..]).and_then(|record| decode(record.strip_prefix(&[HEADER])?));
        header.ok_or_else(|| file.corrupt())
    }

    /// If the call `checks_order`, and release 0.3.0 has written the state, the machine must reproduce each part exactly.
    pub(super) async fn read_image<M: Machine>(
        &self,
        path: PathBuf,
        checks_order: bool,
    ) -> Result<(Header, State<M>, u64), Error> {
        let mut file = self.read_blocks(path).await?;
        let (mut header, mut metadata) = (Header::default(), Metadata::default());
        let (mut outbox, mut machine, mut pieces) = (Vec::new(), M::default(), Vec::new());
        let mut hash = checks_order.then(StateHash::default);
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
                    HEADER => header = decode(bytes).ok_or_else(|| file.corrupt())?,
                    METADATA => {
                        metadata = decode(bytes).ok_or_else(|| file.corrupt())?;
                        check_version::<M>(metadata.version)?;
                    }
                    OUTBOX => outbox.extend_from_slice(bytes),
                    PART => {
                        // Another version may encode the same state differently.
                        hash.take_if(|_| {
                            metadata.extension.has_exact_hashes || metadata.version != M::VERSION
                        });
                        if let Some(hash) = &mut hash {
                            hash.add(bytes);
                        }
                        machine.restore(bytes).map_err(|error| Error::machine(header.index, error))?;
                    }
                    _ => return Err(file.corrupt()),
                }
                pieces.clear();
            }
        }
        if hash.and_then(|hash| hash.difference(&StateHash::of(machine.snapshot())))
            == Some(Difference::Order)
        {
            return Err(Error::unordered(header.index));
        }
        let outbox = Outbox::restore(&outbox).map_err(|error| Error::storage(&file.path, error))?;
        let members = header.members.clone();
        Ok((header, State { machine, outbox, members, metadata, deadline: OnceCell::new() }, file.len))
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
