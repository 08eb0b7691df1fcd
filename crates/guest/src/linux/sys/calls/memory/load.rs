//! Fills the page cache of a file from the disk.

#![forbid(unsafe_code)]

use std::ops::Range;
use std::os::fd::RawFd;

use crate::linux::kernel::{Contents, FileId};
use crate::linux::process::{PageCache, WINDOW_BYTES, with_page_caches};
use crate::linux::sys::calls::errno;
use crate::linux::sys::calls::fs::ask_file;
use crate::linux::sys::calls::fs::contents::snapshot;
use crate::linux::sys::calls::waiting::holding;
use crate::linux::wire::{DiskReply, Errno, FileRequest, Handle};

/// Loads a range of a file, and calls `map` with the machine's descriptor of its cache. Other threads may run before that.
pub(super) fn with_loaded<R>(
    file: FileId,
    range: &Range<u64>,
    map: impl FnOnce(RawFd) -> Result<R, Errno>,
) -> Result<R, Errno> {
    let named = snapshot(file)?;
    let Contents::Disk(handle) = named.contents else {
        unreachable!("only a file of the disk has a page cache")
    };
    let inode = named.stat.inode;
    let descriptor = with_page_caches(|caches, _| caches.open(inode, file).map(|cache| cache.descriptor()))
        .map_err(errno)?;
    holding(file, || {
        let result = load(handle, inode, range).and_then(|()| map(descriptor));
        with_cache(inode, |cache| cache.unpin(file));
        with_page_caches(|caches, kernel| {
            if !kernel.is_mapped(file) {
                caches.close(file, &mut kernel.node.files);
            }
        });
        result
    })
}

fn load(handle: Handle, inode: u64, range: &Range<u64>) -> Result<(), Errno> {
    let read = |offset, accepts_layout| {
        ask_file(handle, FileRequest::ReadWindow { offset, length: WINDOW, accepts_layout })
    };
    let mut offset = 0;
    while with_cache(inode, |cache| cache.is_loading()) {
        let reply = read(offset, offset == 0)?;
        with_cache(inode, |cache| match reply {
            DiskReply::Layout { length, windows } => cache.end_loading(length, windows),
            DiskReply::Bytes(bytes) => cache.load(offset, &bytes, bytes.len() < WINDOW),
            _ => unreachable!("the node must answer with a layout or with bytes"),
        })
        .map_err(errno)?;
        offset += WINDOW_BYTES;
    }
    while let Some(window) = with_cache(inode, |cache| cache.begin_window(range)) {
        let DiskReply::Bytes(bytes) = read(window, false)? else {
            unreachable!("the node must answer with bytes")
        };
        with_cache(inode, |cache| cache.end_window(window, bytes.into_vec())).map_err(errno)?;
    }
    Ok(())
}

fn with_cache<R>(inode: u64, f: impl FnOnce(&mut PageCache) -> R) -> R {
    with_page_caches(|caches, _| f(caches.get(inode).expect("a pinned cache must stay")))
}

const WINDOW: usize = WINDOW_BYTES as usize;
