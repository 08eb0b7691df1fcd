//! The table of opcodes. The probe offers exactly these.

use super::abi::{Entry, net, poll};
use crate::kernel::ready::{IN, OUT};

/// The way in which an operation runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    /// The submitter performs it.
    Inline,
    /// The submitter tries it, and again whenever the socket has this condition.
    Socket(u32),
    /// A read or a write. It needs a worker for a file of the disk, and is otherwise like [`Self::Socket`].
    Transfer(u32),
    Worker,
}

macro_rules! opcodes {
    ($($code:literal $name:ident $text:literal: $way:expr, $traits:expr, [$($unused:ident)*];)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Opcode {
            $($name,)*
        }

        impl Opcode {
            pub(super) fn from_code(code: u8) -> Option<Self> {
                match code {
                    $($code => Some(Self::$name),)*
                    _ => None,
                }
            }

            pub(super) fn name(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }

            pub(super) fn way(self) -> Way {
                use Way::{Inline, Socket, Transfer, Worker};
                match self {
                    $(Self::$name => $way,)*
                }
            }

            pub(super) fn has(self, traits: u8) -> bool {
                let own = match self {
                    $(Self::$name => $traits,)*
                };
                own & traits != 0
            }

            pub(super) fn sets_unused_field(self, entry: &Entry) -> bool {
                match self {
                    $(Self::$name => [$(entry.$unused != 0),*].contains(&true),)*
                }
            }
        }
    };
}

// The number, the names, the way, the traits, and the fields that must be zero.
opcodes! {
    0 Nop "NOP": Inline, IOPOLL, [priority];
    1 Readv "READV": Transfer(IN), FILE | IOPOLL | SELECTS, [];
    2 Writev "WRITEV": Transfer(OUT), FILE | IOPOLL, [];
    3 Fsync "FSYNC": Worker, FILE | KEEPS_LINK, [priority address buffer slot];
    4 ReadFixed "READ_FIXED": Transfer(IN), FILE | IOPOLL, [];
    5 WriteFixed "WRITE_FIXED": Transfer(OUT), FILE | IOPOLL, [];
    6 PollAdd "POLL_ADD": Inline, FILE, [priority buffer offset address];
    7 PollRemove "POLL_REMOVE": Inline, NONE, [priority buffer slot];
    8 SyncFileRange "SYNC_FILE_RANGE": Worker, FILE | KEEPS_LINK, [priority address buffer slot];
    9 Sendmsg "SENDMSG": Socket(OUT), FILE, [offset slot];
    10 Recvmsg "RECVMSG": Socket(IN), FILE | SELECTS, [offset slot];
    11 Timeout "TIMEOUT": Inline, NONE, [priority buffer slot];
    12 TimeoutRemove "TIMEOUT_REMOVE": Inline, NONE, [priority buffer length slot];
    13 Accept "ACCEPT": Socket(IN), FILE | OPENS, [length buffer];
    14 AsyncCancel "ASYNC_CANCEL": Inline, NONE, [priority offset length slot];
    15 LinkTimeout "LINK_TIMEOUT": Inline, NONE, [priority buffer slot offset];
    16 Connect "CONNECT": Socket(OUT), FILE, [priority length buffer options slot];
    17 Fallocate "FALLOCATE": Worker, FILE | KEEPS_LINK, [priority buffer options slot];
    18 Openat "OPENAT": Worker, PATH | OPENS, [priority buffer];
    19 Close "CLOSE": Inline, NONE, [priority offset address length options buffer];
    20 FilesUpdate "FILES_UPDATE": Inline, IOPOLL, [priority options slot];
    21 Statx "STATX": Worker, PATH | KEEPS_LINK, [priority buffer slot];
    22 Read "READ": Transfer(IN), FILE | IOPOLL | SELECTS, [];
    23 Write "WRITE": Transfer(OUT), FILE | IOPOLL, [];
    24 Fadvise "FADVISE": Worker, FILE, [priority buffer address slot];
    25 Madvise "MADVISE": Worker, KEEPS_LINK, [priority buffer offset slot];
    26 Send "SEND": Socket(OUT), FILE, [];
    27 Recv "RECV": Socket(IN), FILE | SELECTS, [offset slot];
    29 EpollCtl "EPOLL_CTL": Inline, NONE, [priority buffer slot];
    31 ProvideBuffers "PROVIDE_BUFFERS": Inline, IOPOLL, [priority options slot];
    32 RemoveBuffers "REMOVE_BUFFERS": Inline, IOPOLL, [priority options address length offset slot];
    34 Shutdown "SHUTDOWN": Worker, FILE | KEEPS_LINK, [priority offset address options buffer slot];
    35 Renameat "RENAMEAT": Worker, PATH | KEEPS_LINK, [priority buffer slot];
    36 Unlinkat "UNLINKAT": Worker, PATH | KEEPS_LINK, [priority offset length buffer slot];
    37 Mkdirat "MKDIRAT": Worker, PATH | KEEPS_LINK, [priority offset options buffer slot];
    38 Symlinkat "SYMLINKAT": Worker, PATH | KEEPS_LINK, [priority length options buffer slot];
    39 Linkat "LINKAT": Worker, PATH | KEEPS_LINK, [priority buffer slot];
    40 MsgRing "MSG_RING": Inline, FILE | IOPOLL, [priority buffer];
    45 Socket "SOCKET": Inline, OPENS, [priority address options buffer];
    47 SendZc "SEND_ZC": Socket(OUT), FILE | ZERO_COPY, [];
    48 SendmsgZc "SENDMSG_ZC": Socket(OUT), FILE | ZERO_COPY, [offset slot];
}

impl Opcode {
    /// The number of opcodes that Linux 6.1 has.
    pub(super) const COUNT: u8 = 49;

    pub(super) fn is_receive(self) -> bool {
        matches!(self, Self::Recv | Self::Recvmsg)
    }

    /// Whether its options are flags of send(2) or recv(2).
    pub(super) fn is_message(self) -> bool {
        matches!(self.way(), Way::Socket(_)) && !matches!(self, Self::Accept | Self::Connect)
    }

    pub fn is_multishot(self, entry: &Entry) -> bool {
        match self {
            Self::PollAdd => entry.length & poll::MULTISHOT != 0,
            Self::Accept => entry.priority & net::ACCEPT_MULTISHOT != 0,
            _ => self.is_receive() && entry.priority & net::RECV_MULTISHOT != 0,
        }
    }
}

const NONE: u8 = 0;
/// It holds the file of its descriptor, from its start to its end.
pub(super) const FILE: u8 = 1;
/// Its address is that of a path.
pub(super) const PATH: u8 = 1 << 1;
/// Its result is a new descriptor.
pub(super) const OPENS: u8 = 1 << 2;
/// It can take a provided buffer.
pub(super) const SELECTS: u8 = 1 << 3;
/// A ring with `IORING_SETUP_IOPOLL` accepts it.
pub(super) const IOPOLL: u8 = 1 << 4;
/// An error of its system call does not cancel the rest of its chain. Linux behaves so, although its manual says otherwise.
pub(super) const KEEPS_LINK: u8 = 1 << 5;
/// A second completion releases its buffer.
pub(super) const ZERO_COPY: u8 = 1 << 6;
