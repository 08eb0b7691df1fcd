//! Direct writes and recycled files.

use std::io;
use std::ops::Range;

use samestep_provider_traits::{File, FileKind, IoBuf, OpenOptions, StorageProvider};

use super::{Handle, ProviderDisk, Role, open_file};
use crate::disk::blocks::{
    Direct, ZEROS_BYTES, aligned_zeros, check_space, failed_sync, incompressible, is_refusal, parts, split,
};
use crate::format::{BLOCK_BYTES, BLOCK_END, to_u64};
use crate::id::SegmentId;
use crate::op::FileName;

impl<S: StorageProvider> ProviderDisk<S> {
    pub(super) async fn write_blocks(
        &mut self,
        file: FileName,
        offset: u64,
        buf: Vec<u8>,
        start: usize,
    ) -> (io::Result<()>, Vec<u8>) {
        let blocks = start..buf.len();
        if let Some(Handle { role: Role::Checked(_, check), .. }) = self.files.get(&file)
            && check.is_hidden_by(offset + to_u64(blocks.len()))
            && let Err(error) = self.verify_name(file).await
        {
            return (Err(failed_sync(error)), buf);
        }
        let page = if self.refuses_direct { None } else { self.bounce.fill(&buf, start) };
        let (written, buf) = if let Some(page) = page {
            let (written, page) = self.write(file, offset, page, 0..blocks.len()).await;
            self.bounce.put_back(Some(page));
            (written, buf)
        } else {
            self.write(file, offset, buf, blocks).await
        };
        let synced = async {
            if !written? {
                self.file(file)?.sync_data().await.map_err(failed_sync)?;
            }
            self.verify_name(file).await.map_err(failed_sync)
        };
        (synced.await, buf)
    }

    /// Cached pages would slow down the direct writes of records, so whole blocks of zeros are written directly too.
    pub(super) async fn fill_zeros(&mut self, file: FileName, range: Range<u64>) -> io::Result<()> {
        let ((mut zeros, first), [before, blocks, after]) = (aligned_zeros(&range), split(range.clone()));
        for (offset, len) in [before, blocks, after].into_iter().flat_map(|part| parts(part, ZEROS_BYTES)) {
            let written;
            (written, zeros) = self.write(file, offset, zeros, first..first + len).await;
            written?;
        }
        if let Some(Handle { role: Role::Checked(_, check), .. }) = self.files.get_mut(&file) {
            check.len_min = check.len_min.max(range.end);
        }
        Ok(())
    }

    pub(super) async fn allocate(&mut self, file: FileName, len: u64) -> io::Result<()> {
        let handle = self.file(file)?;
        handle.allocate(len).await?;
        if file == FileName::Reserve && handle.metadata().await?.allocated.is_some_and(|bytes| bytes < len) {
            handle.write_all_at(incompressible(len), 0).await.0?;
        }
        self.expect_len(file, len);
        Ok(())
    }

    pub(super) async fn recycle(&mut self, id: SegmentId, kept: u64) -> io::Result<u64> {
        let (segment, free) = (FileName::Segment(id), FileName::Free(id));
        self.files.remove(&segment);
        self.storage.rename(&self.path(segment), &self.path(free)).await?;
        self.shared.evict(segment);
        // Only the list shows a symbolic link.
        let (entries, name) = (self.storage.list(&self.dir).await?, free.to_string());
        if !entries.iter().any(|entry| entry.name == *name && entry.kind == FileKind::File) {
            return Err(io::ErrorKind::ResourceBusy.into());
        }
        let len = self.open(free, OpenOptions::read_only()).await?;
        self.files.remove(&free).expect("the file must be open").file.close().await?;
        check_space(len, kept, self.storage.space().await?)
    }

    pub(super) async fn rename(&mut self, from: FileName, to: FileName) -> io::Result<()> {
        let path = self.path(to);
        self.storage.rename(&self.path(from), &path).await?;
        if let Some(mut handle) = self.files.remove(&from) {
            if let Role::Checked(checked, _) = &mut handle.role {
                *checked = path;
            }
            self.files.insert(to, handle);
        }
        Ok(())
    }

    /// Writes `buf[part]`, directly if possible. Returns whether it did that, which includes the sync.
    async fn write<B: IoBuf>(
        &mut self,
        file: FileName,
        offset: u64,
        mut buf: B,
        part: Range<usize>,
    ) -> (io::Result<bool>, B) {
        let is_aligned = offset.is_multiple_of(BLOCK_END) && part.len().is_multiple_of(BLOCK_BYTES);
        if is_aligned && let Some(direct) = self.direct(file).await {
            let (written, slice) = direct.write_all_and_sync(buf.slice(part.clone()), offset).await;
            buf = slice.into_inner();
            let Err(error) = written else { return (Ok(true), buf) };
            if let Some(handle) = self.files.get_mut(&file) {
                // After a failed sync, each later one of that open file would fail too.
                handle.direct = if is_refusal(&error) { Direct::Refused } else { Direct::Untried };
            }
            if !is_refusal(&error) {
                return (Err(error), buf);
            }
        }
        match self.file(file) {
            Ok(handle) => {
                let (written, slice) = handle.write_all_at(buf.slice(part), offset).await;
                (written.map(|()| false), slice.into_inner())
            }
            Err(error) => (Err(error), buf),
        }
    }

    /// The direct descriptor of `file`, unless the file does not accept direct writes.
    async fn direct(&mut self, file: FileName) -> Option<S::File> {
        let handle = self.files.get_mut(&file).filter(|_| !self.refuses_direct)?;
        if let (Direct::Untried, Role::Checked(path, check)) = (&handle.direct, &handle.role) {
            let options = OpenOptions::read_write().direct().synchronous();
            handle.direct = match open_file(self.storage.clone(), path.clone(), options).await {
                // Another program may have put another file under the name.
                Ok((direct, found)) if check.is_of(&found) => Direct::Open(direct),
                opened => {
                    self.refuses_direct = opened.is_err_and(|error| is_refusal(&error));
                    Direct::Refused
                }
            };
        }
        if let Direct::Open(direct) = &handle.direct { Some(direct.clone()) } else { None }
    }
}
