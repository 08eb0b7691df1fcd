//! A ring by raw calls, so that a test can set any field.

use std::io;
use std::os::fd::OwnedFd;

use crate::raw::{Register, call, fd, owned, peek, poke};

/// Makes an [`Entry`], such as `entry!(CLOSE, fd = 3)`. Missing fields are 0.
macro_rules! entry {
    ($code:ident $(, $field:ident = $value:expr)* $(,)?) => {
        super::ring::Entry { code: super::ring::$code, $($field: crate::raw::Register::value($value),)* ..<_>::default() }
    };
}
pub(super) use entry;

#[derive(Clone, Copy, Default)]
pub(super) struct Entry {
    pub(super) code: i64,
    pub(super) flags: i64,
    pub(super) ioprio: i64,
    pub(super) fd: i64,
    pub(super) off: i64,
    pub(super) addr: i64,
    pub(super) len: i64,
    pub(super) options: i64,
    pub(super) buffer: i64,
    pub(super) slot: i64,
}

pub(super) struct Ring {
    pub(super) file: OwnedFd,
    parameters: [u32; 30],
    /// The addresses of the page with the queues, and of the page with the entries.
    pub(super) pages: [i64; 2],
    pushed: i64,
}

impl Ring {
    pub(super) fn new(flags: u32) -> Self {
        Self::open(16, flags).unwrap()
    }

    pub(super) fn open(entries: u32, flags: u32) -> io::Result<Self> {
        let mut parameters = [0; 30];
        parameters[2] = flags;
        let file: OwnedFd = owned(Ok(call!(SYS_io_uring_setup, entries, &mut parameters)?));
        let map = |offset: i64| {
            call!(
                SYS_mmap,
                0,
                PAGE_BYTES,
                libc::PROT_READ | libc::PROT_WRITE,
                libc::MAP_SHARED,
                fd(&file),
                offset
            )
        };
        Ok(Self { pages: [map(0)?, map(0x1000_0000)?], file, parameters, pushed: 0 })
    }

    /// Submits entries, and returns the result of each.
    pub(super) fn run(&mut self, entries: &[Entry]) -> Vec<i32> {
        self.submit(entries);
        self.results(entries.len())
    }

    /// Returns the user data of the first entry. That of the others counts on.
    pub(super) fn submit(&mut self, entries: &[Entry]) -> i64 {
        let first = self.pushed;
        for entry in entries {
            self.push(entry);
        }
        assert_eq!(self.enter(entries.len(), 0, 0).unwrap(), self.pushed - first);
        first
    }

    pub(super) fn push(&mut self, entry: &Entry) {
        let &Entry { code, flags, ioprio, fd, off, addr, len, options, buffer, slot } = entry;
        let index = self.pushed % i64::from(self.parameters[0]);
        let mut address = self.pages[1] + index * 64;
        let values = [code, flags, ioprio, fd, off, addr, len, options, self.pushed, buffer, 0, slot];
        for (value, bytes) in values.into_iter().zip([1, 1, 2, 4, 8, 8, 4, 4, 8, 2, 2, 4]) {
            store(address, value, bytes);
            address += bytes;
        }
        self.pushed += 1;
        store(self.word(SQ_ARRAY) + index * 4, index, 4);
        store(self.word(SQ_TAIL), self.pushed, 4);
    }

    pub(super) fn enter(&self, count: usize, wanted: u32, flags: u32) -> io::Result<i64> {
        call!(SYS_io_uring_enter, fd(&self.file), count, wanted, flags)
    }

    pub(super) fn register(&self, code: i64, argument: impl Register, count: u32) -> io::Result<i64> {
        call!(SYS_io_uring_register, fd(&self.file), code, argument, count)
    }

    pub(super) fn results(&self, count: usize) -> Vec<i32> {
        self.completions(count).into_iter().map(|[_, result, _]| result).collect()
    }

    /// Waits for completions. Each is its user data, its result, and those of its flags that are no hints.
    pub(super) fn completions(&self, count: usize) -> Vec<[i32; 3]> {
        const SOCK_NONEMPTY: i32 = 4;
        let take = |_| {
            while self.ready() == 0 {
                self.enter(0, 1, GETEVENTS).unwrap();
            }
            let head = i64::from(load(self.word(CQ_HEAD)));
            let address = self.word(CQ_ARRAY) + head % i64::from(self.parameters[1]) * 16;
            let completion = [load(address), load(address + 8), load(address + 12) & !SOCK_NONEMPTY];
            store(self.word(CQ_HEAD), head + 1, 4);
            completion
        };
        let mut all: Vec<_> = (0..count).map(take).collect();
        all.sort_by_key(|completion| completion[0]);
        all
    }

    pub(super) fn ready(&self) -> i32 {
        load(self.word(CQ_TAIL)) - load(self.word(CQ_HEAD))
    }

    pub(super) fn flags(&self) -> i32 {
        load(self.word(SQ_FLAGS))
    }

    /// The address of a shared word, by the index of its offset in `struct io_uring_params`.
    pub(super) fn word(&self, index: usize) -> i64 {
        self.pages[0] + i64::from(self.parameters[index])
    }
}

impl Drop for Ring {
    fn drop(&mut self) {
        for page in self.pages {
            call!(SYS_munmap, page, PAGE_BYTES).unwrap();
        }
    }
}

pub(super) fn new_page() -> i64 {
    call!(
        SYS_mmap,
        0,
        PAGE_BYTES,
        libc::PROT_READ | libc::PROT_WRITE,
        libc::MAP_PRIVATE | libc::MAP_ANONYMOUS,
        -1
    )
    .unwrap()
}

pub(super) fn text(address: i64, length: i64) -> String {
    (address..address + length).map(peek).collect::<Vec<_>>().escape_ascii().to_string()
}

pub(super) fn store(address: i64, value: i64, bytes: i64) {
    (address..address + bytes).zip(value.to_le_bytes()).for_each(|(address, byte)| poke(address, byte));
}

pub(super) fn load(address: i64) -> i32 {
    i32::from_le_bytes([0, 1, 2, 3].map(|offset| peek(address + offset)))
}

macro_rules! numbers {
    ($type:ty: $($name:ident = $value:expr),*) => {
        $(pub(super) const $name: $type = $value;)*
    };
}
numbers! { i64:
    NOP = 0, READV = 1, WRITEV = 2, FSYNC = 3, READ_FIXED = 4, WRITE_FIXED = 5, POLL_ADD = 6, POLL_REMOVE = 7,
    SYNC_FILE_RANGE = 8, SENDMSG = 9, RECVMSG = 10, TIMEOUT = 11, TIMEOUT_REMOVE = 12, ACCEPT = 13, CANCEL = 14,
    LINK_TIMEOUT = 15, CONNECT = 16, FALLOCATE = 17, OPENAT = 18, CLOSE = 19, FILES_UPDATE = 20, STATX = 21,
    READ = 22, WRITE = 23, FADVISE = 24, MADVISE = 25, SEND = 26, RECV = 27, EPOLL_CTL = 29, PROVIDE_BUFFERS = 31,
    REMOVE_BUFFERS = 32, SHUTDOWN = 34, RENAMEAT = 35, UNLINKAT = 36, MKDIRAT = 37, SYMLINKAT = 38, LINKAT = 39,
    MSG_RING = 40, SOCKET = 45, SEND_ZC = 47, SENDMSG_ZC = 48, UNKNOWN = 255
}
numbers! { i64: FIXED = 1, DRAIN = 2, LINK = 4, HARDLINK = 8, ASYNC = 16, SELECT = 32, SKIP = 64 }
numbers! { i64:
    REGISTER_BUFFERS = 0, REGISTER_FILES = 2, UNREGISTER_FILES = 3, REGISTER_EVENTFD = 4, REGISTER_PROBE = 8,
    REGISTER_PBUF_RING = 22, REGISTER_SYNC_CANCEL = 24
}
numbers! { usize: SQ_TAIL = 11, SQ_FLAGS = 14, SQ_DROPPED = 15, SQ_ARRAY = 16, CQ_HEAD = 20, CQ_TAIL = 21, CQ_ARRAY = 25 }

pub(super) const GETEVENTS: u32 = 1;
pub(super) const SQPOLL: u32 = 1 << 1;
pub(super) const SUBMIT_ALL: u32 = 1 << 7;
/// `TASKRUN_FLAG`, `SINGLE_ISSUER` and `DEFER_TASKRUN`.
pub(super) const DEFERRED: u32 = 1 << 9 | 1 << 12 | 1 << 13;
pub(super) const PAGE_BYTES: i64 = 4096;
pub(super) const MILLISECOND: &[i64; 2] = &[0, 1_000_000];
pub(super) const HOUR: &[i64; 2] = &[3600, 0];
