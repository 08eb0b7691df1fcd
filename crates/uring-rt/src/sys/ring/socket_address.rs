//! Socket addresses and message headers in the kernel's layout.

use std::ffi::OsStr;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::ptr;

/// An IPv4, IPv6 or Unix socket address. It must not move while the kernel uses it.
pub(crate) struct Address {
    storage: libc::sockaddr_storage,
    len: u32,
}

impl Address {
    pub(crate) fn new(address: SocketAddr) -> Self {
        let mut this = Self::empty();
        match address {
            SocketAddr::V4(v4) => {
                let raw = libc::sockaddr_in {
                    sin_family: family(libc::AF_INET),
                    sin_port: v4.port().to_be(),
                    sin_addr: libc::in_addr { s_addr: u32::from(*v4.ip()).to_be() },
                    sin_zero: [0; 8],
                };
                this.put(raw);
            }
            SocketAddr::V6(v6) => {
                let raw = libc::sockaddr_in6 {
                    sin6_family: family(libc::AF_INET6),
                    sin6_port: v6.port().to_be(),
                    sin6_flowinfo: v6.flowinfo(),
                    sin6_addr: libc::in6_addr { s6_addr: v6.ip().octets() },
                    sin6_scope_id: v6.scope_id(),
                };
                this.put(raw);
            }
        }
        this
    }

    /// The address of the Unix socket at `path`.
    ///
    /// # Errors
    ///
    /// [`InvalidInput`](io::ErrorKind::InvalidInput) if the path is empty, is longer than 107 bytes, or contains a zero
    /// byte.
    pub(crate) fn unix(path: &Path) -> io::Result<Self> {
        let bytes = path.as_os_str().as_bytes();
        let mut raw = libc::sockaddr_un { sun_family: family(libc::AF_UNIX), sun_path: [0; UNIX_PATH_BYTES] };
        if bytes.is_empty() || bytes.len() >= UNIX_PATH_BYTES || bytes.contains(&0) {
            let message = format!(
                "{:?} is not a valid path for a Unix socket: use 1 to {} bytes, none of them zero",
                path.display(),
                UNIX_PATH_BYTES - 1
            );
            return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
        }
        for (to, from) in raw.sun_path.iter_mut().zip(bytes) {
            // `c_char` is signed on x86-64, and unsigned on arm64.
            *to = libc::c_char::from_ne_bytes([*from]);
        }
        let mut this = Self::empty();
        this.put(raw);
        Ok(this)
    }

    /// An empty address with space for any family.
    fn empty() -> Self {
        // SAFETY: the type consists of integers, for which zero is a valid value.
        let storage: libc::sockaddr_storage = unsafe { std::mem::zeroed() };
        Self { storage, len: size::<libc::sockaddr_storage>() }
    }

    fn put<R>(&mut self, raw: R) {
        const { assert!(size_of::<R>() <= size_of::<libc::sockaddr_storage>()) };
        const { assert!(align_of::<R>() <= align_of::<libc::sockaddr_storage>()) };
        // SAFETY: the storage is large enough and aligned for every address, as asserted.
        unsafe { ptr::from_mut(&mut self.storage).cast::<R>().write(raw) };
        self.len = size::<R>();
    }

    pub(crate) fn as_raw(&self) -> (*const libc::sockaddr, u32) {
        (ptr::from_ref(&self.storage).cast(), self.len)
    }

    /// The address that the kernel wrote here, if it is an IPv4 or IPv6 address.
    fn get(&self) -> Option<SocketAddr> {
        match i32::from(self.storage.ss_family) {
            libc::AF_INET => {
                // SAFETY: the storage is large enough and aligned for it, and all its bytes are initialised.
                let raw = unsafe { ptr::from_ref(&self.storage).cast::<libc::sockaddr_in>().read() };
                let ip = Ipv4Addr::from(u32::from_be(raw.sin_addr.s_addr));
                Some(SocketAddr::new(IpAddr::V4(ip), u16::from_be(raw.sin_port)))
            }
            libc::AF_INET6 => {
                // SAFETY: as above.
                let raw = unsafe { ptr::from_ref(&self.storage).cast::<libc::sockaddr_in6>().read() };
                let ip = Ipv6Addr::from(raw.sin6_addr.s6_addr);
                let port = u16::from_be(raw.sin6_port);
                Some(SocketAddr::V6(SocketAddrV6::new(ip, port, raw.sin6_flowinfo, raw.sin6_scope_id)))
            }
            _ => None,
        }
    }

    /// The path that the kernel wrote here, in an address of `len` bytes. `None` if the socket has no path, or if the
    /// address is of another family.
    fn path(&self, len: u32) -> Option<PathBuf> {
        let path_len = (len as usize).checked_sub(std::mem::offset_of!(libc::sockaddr_un, sun_path))?;
        if i32::from(self.storage.ss_family) != libc::AF_UNIX {
            return None;
        }
        // SAFETY: the storage is large enough and aligned for it, and all its bytes are initialised.
        let raw = unsafe { ptr::from_ref(&self.storage).cast::<libc::sockaddr_un>().read() };
        let bytes: Vec<u8> = raw.sun_path.iter().flat_map(|byte| byte.to_ne_bytes()).collect();
        let bytes = &bytes[..path_len.min(UNIX_PATH_BYTES)];
        let end = bytes.iter().position(|byte| *byte == 0).unwrap_or(bytes.len());
        // An abstract name begins with a zero byte, and is not a path.
        (end > 0).then(|| PathBuf::from(OsStr::from_bytes(&bytes[..end])))
    }
}

/// A message header with one buffer and one address. It is boxed, as the header points at the other two. Each socket
/// reuses one per direction.
pub(crate) struct Message {
    header: libc::msghdr,
    vector: libc::iovec,
    address: Address,
}

impl Message {
    pub(crate) fn new() -> Box<Self> {
        // SAFETY: the type consists of integers and pointers, for which zero is a valid value.
        let header: libc::msghdr = unsafe { std::mem::zeroed() };
        let vector = libc::iovec { iov_base: ptr::null_mut(), iov_len: 0 };
        Box::new(Self { header, vector, address: Address::empty() })
    }

    /// Points the header at a buffer of `len` bytes, and at space for the sender's address.
    pub(crate) fn point_at_buffer(&mut self, bytes: *mut u8, len: u32) -> *mut libc::msghdr {
        self.point_at(bytes, len, Some(Address::empty()))
    }

    /// Points the header at `len` bytes and at the address `name`. Without `name`, the socket's own peer is used.
    pub(crate) fn point_at(&mut self, bytes: *mut u8, len: u32, name: Option<Address>) -> *mut libc::msghdr {
        self.vector = libc::iovec { iov_base: bytes.cast(), iov_len: len as usize };
        (self.header.msg_name, self.header.msg_namelen) = (ptr::null_mut(), 0);
        if let Some(name) = name {
            self.address = name;
            self.header.msg_name = ptr::from_mut(&mut self.address.storage).cast();
            self.header.msg_namelen = self.address.len;
        }
        self.header.msg_iov = ptr::from_mut(&mut self.vector);
        self.header.msg_iovlen = 1;
        self.header.msg_control = ptr::null_mut();
        self.header.msg_controllen = 0;
        self.header.msg_flags = 0;
        ptr::from_mut(&mut self.header)
    }

    /// The sender of the received datagram.
    pub(crate) fn sender(&self) -> Option<SocketAddr> {
        self.address.get()
    }

    /// The path of the sender, if that is a Unix socket that is bound to one.
    pub(crate) fn sender_path(&self) -> Option<PathBuf> {
        self.address.path(self.header.msg_namelen)
    }

    /// Whether the datagram was truncated, as it was longer than the buffer.
    pub(crate) fn is_truncated(&self) -> bool {
        self.header.msg_flags & libc::MSG_TRUNC != 0
    }
}

fn size<T>() -> u32 {
    u32::try_from(size_of::<T>()).expect("the length of an address must fit 32 bits")
}

fn family(family: i32) -> libc::sa_family_t {
    libc::sa_family_t::try_from(family).expect("an address family must fit 16 bits")
}

/// The size of `sun_path`, including the final zero.
const UNIX_PATH_BYTES: usize = 108;

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::Address;

    #[test]
    fn ip_addresses_round_trip() {
        for text in ["127.0.0.1:80", "255.1.2.3:65535", "[::1]:443", "[fe80::1%3]:9"] {
            let address = text.parse().unwrap();
            assert_eq!(Address::new(address).get(), Some(address));
        }
        assert_eq!(Address::empty().get(), None);
    }

    #[test]
    fn unix_paths_round_trip() {
        let longest = "x".repeat(107);
        for path in ["s", "/run/s", &longest] {
            let address = Address::unix(Path::new(path)).unwrap();
            // The kernel may or may not count the final zero.
            for len in [2 + path.len(), 3 + path.len(), 110] {
                assert_eq!(address.path(len.try_into().unwrap()), Some(path.into()), "{len}");
            }
            assert_eq!([0, 1, 2].map(|len| address.path(len)), [None, None, None]);
        }
        assert_eq!(Address::new("1.2.3.4:5".parse().unwrap()).path(16), None);
    }

    /// The bytes of `struct sockaddr_in` as ip(7) gives them: port and address in network order.
    #[test]
    fn layout_matches_sockaddr_in() {
        let address = Address::new("1.2.3.4:258".parse().unwrap());
        let (at, len) = address.as_raw();
        // SAFETY: the address lives, and `len` of its bytes are initialised.
        let bytes = unsafe { std::slice::from_raw_parts(at.cast::<u8>(), len as usize) };
        assert_eq!(bytes[2..8], [1, 2, 1, 2, 3, 4]);
        assert_eq!(len, 16);
    }
}
