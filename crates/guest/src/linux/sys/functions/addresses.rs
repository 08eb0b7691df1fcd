//! Functions that look up names.

use std::ffi::{CStr, c_char, c_int};
use std::mem::transmute;
use std::net::{IpAddr, SocketAddr};
use std::ptr;
use std::sync::atomic::AtomicPtr;

use super::find_real;
use crate::linux::kernel::Address;
use crate::linux::sys::calls::{encode_address, look_up};
use crate::linux::sys::dispatch;

pub(super) fn needed() -> usize {
    getaddrinfo as *const () as usize
}

/// An entry of the list that `getaddrinfo` returns, with the address that it points to.
#[repr(C)]
struct Entry {
    info: libc::addrinfo,
    address: [u8; ADDRESS_BYTES],
}

/// Asks the node, which knows the names of its network.
///
/// # Safety
///
/// The rules of getaddrinfo(3) apply.
#[unsafe(no_mangle)]
unsafe extern "C" fn getaddrinfo(
    name: *const c_char,
    service: *const c_char,
    hints: *const libc::addrinfo,
    found: *mut *mut libc::addrinfo,
) -> c_int {
    type Real = unsafe extern "C" fn(
        *const c_char,
        *const c_char,
        *const libc::addrinfo,
        *mut *mut libc::addrinfo,
    ) -> c_int;
    static REAL: AtomicPtr<std::ffi::c_void> = AtomicPtr::new(ptr::null_mut());
    if !dispatch::is_in_program() {
        let Some(real) = find_real(&REAL, c"getaddrinfo") else { return libc::EAI_SYSTEM };
        // SAFETY: the C library's function of this name has this signature.
        let real = unsafe { transmute::<*mut std::ffi::c_void, Real>(real) };
        // SAFETY: the caller keeps the conditions of getaddrinfo(3).
        return unsafe { real(name, service, hints, found) };
    }
    // SAFETY: getaddrinfo(3) reads a text, unless it is null.
    let name = unsafe { text(name) };
    // SAFETY: as above.
    let service = unsafe { text(service) };
    // SAFETY: getaddrinfo(3) reads the hints, unless they are null.
    let hints = unsafe { hints.as_ref() };
    let Some(port) = service.map_or(Some(0), |service| service.parse::<u16>().ok()) else {
        return libc::EAI_SERVICE;
    };
    let flags = hints.map_or(0, |hints| hints.ai_flags);
    let addresses = match name.as_deref().map(|name| (name, name.parse::<IpAddr>())) {
        None if flags & libc::AI_PASSIVE != 0 => Ok(vec![IpAddr::from([0; 4])]),
        None => Ok(vec![IpAddr::from([127, 0, 0, 1])]),
        Some((_, Ok(address))) => Ok(vec![address]),
        Some(_) if flags & libc::AI_NUMERICHOST != 0 => return libc::EAI_NONAME,
        Some((name, Err(_))) => dispatch::in_kernel(|| look_up(name.to_owned())),
    };
    let addresses = match addresses {
        Ok(addresses) => addresses,
        Err(libc::ETIMEDOUT) => return libc::EAI_AGAIN,
        Err(_) => return libc::EAI_NONAME,
    };
    let family = hints.map_or(libc::AF_UNSPEC, |hints| hints.ai_family);
    let is_wanted = |address: &IpAddr| family == libc::AF_UNSPEC || family == family_of(*address);
    let mut list = ptr::null_mut();
    for address in addresses.into_iter().filter(is_wanted).rev() {
        list = add(list, SocketAddr::new(address, port), hints);
    }
    if list.is_null() {
        return libc::EAI_NONAME;
    }
    // SAFETY: getaddrinfo(3) writes the list there.
    unsafe { found.write(list) };
    0
}

/// # Safety
///
/// The rules of freeaddrinfo(3) apply.
#[unsafe(no_mangle)]
unsafe extern "C" fn freeaddrinfo(mut list: *mut libc::addrinfo) {
    type Real = unsafe extern "C" fn(*mut libc::addrinfo);
    static REAL: AtomicPtr<std::ffi::c_void> = AtomicPtr::new(ptr::null_mut());
    if !dispatch::is_in_program() {
        if let Some(real) = find_real(&REAL, c"freeaddrinfo") {
            // SAFETY: the C library's function of this name has this signature.
            let real = unsafe { transmute::<*mut std::ffi::c_void, Real>(real) };
            // SAFETY: the caller keeps the conditions of freeaddrinfo(3).
            unsafe { real(list) };
        }
        return;
    }
    while !list.is_null() {
        // SAFETY: programs get their lists from `getaddrinfo` above, whose entries begin with the information.
        let entry = unsafe { Box::from_raw(list.cast::<Entry>()) };
        list = entry.info.ai_next;
    }
}

/// Puts an address in front of a list.
fn add(
    list: *mut libc::addrinfo,
    address: SocketAddr,
    hints: Option<&libc::addrinfo>,
) -> *mut libc::addrinfo {
    let bytes = encode_address(&Address::Internet(address));
    let info = libc::addrinfo {
        ai_flags: 0,
        ai_family: family_of(address.ip()),
        ai_socktype: hints.map_or(libc::SOCK_STREAM, |hints| hints.ai_socktype),
        ai_protocol: hints.map_or(0, |hints| hints.ai_protocol),
        ai_addrlen: u32::try_from(bytes.len()).unwrap_or(0),
        ai_addr: ptr::null_mut(),
        ai_canonname: ptr::null_mut(),
        ai_next: list,
    };
    let mut entry = Box::new(Entry { info, address: [0; ADDRESS_BYTES] });
    entry.address[..bytes.len()].copy_from_slice(&bytes);
    let entry = Box::into_raw(entry);
    // SAFETY: the entry was just made and is not shared yet.
    let entry = unsafe { &mut *entry };
    entry.info.ai_addr = entry.address.as_mut_ptr().cast();
    ptr::from_mut(entry).cast()
}

fn family_of(address: IpAddr) -> c_int {
    if address.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 }
}

/// # Safety
///
/// `text` ends with a zero byte, or is null.
unsafe fn text(text: *const c_char) -> Option<String> {
    // SAFETY: the caller guarantees this.
    (!text.is_null()).then(|| unsafe { CStr::from_ptr(text) }.to_string_lossy().into_owned())
}

/// `struct sockaddr_in6`.
const ADDRESS_BYTES: usize = 28;
