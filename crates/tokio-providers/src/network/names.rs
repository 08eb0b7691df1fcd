//! Host names.

use std::io;
use std::net::SocketAddr;

use samestep_provider_traits::parse_ip;

use crate::budget;

/// Returns the addresses of `host`, in the resolver's order.
pub(super) async fn lookup(host: String, port: u16) -> io::Result<Vec<SocketAddr>> {
    budget::charge().await;
    if let Some(address) = parse_ip(&host) {
        return Ok(vec![SocketAddr::new(address, port)]);
    }
    if !is_well_formed(&host) {
        let message = format!(
            "{host:?} is not a valid host name: use an IP address, or an ASCII name such as \"example.org\""
        );
        return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
    }
    let found: Vec<SocketAddr> = tokio::net::lookup_host((host.as_str(), port)).await?.collect();
    if found.is_empty() {
        let message = format!("host {host:?} has no address: check the name");
        return Err(io::Error::new(io::ErrorKind::NotFound, message));
    }
    Ok(found)
}

/// Whether `host` may be passed to the resolver. It must be an ASCII domain name (RFC 1123, plus underscores, which
/// are common), or an IPv6 address with a zone.
///
/// Resolvers treat other text differently: some return an error, others query the root servers.
fn is_well_formed(host: &str) -> bool {
    let is_address_with_zone = host.contains(':') && host.contains('%');
    let name = host.strip_suffix('.').unwrap_or(host);
    let is_name = name.len() <= NAME_BYTES_MAX && name.split('.').all(is_label);
    is_name || (is_address_with_zone && host.bytes().all(|byte| byte.is_ascii_graphic()))
}

fn is_label(label: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    !label.is_empty()
        && label.len() <= LABEL_BYTES_MAX
        && label.bytes().all(is_allowed)
        && !label.starts_with('-')
        && !label.ends_with('-')
}

/// RFC 1035, section 2.3.4, without the root's empty label and the first length.
const NAME_BYTES_MAX: usize = 253;

/// RFC 1035, section 2.3.4.
const LABEL_BYTES_MAX: usize = 63;

#[cfg(test)]
mod tests {
    use super::is_well_formed;

    #[test]
    fn malformed_host_names_are_rejected() {
        let long_label = "a".repeat(64);
        let long_name = ["a".repeat(63).as_str(); 4].join(".");
        let check = |host: &str, expected| assert_eq!(is_well_formed(host), expected, "{host:?}");
        for host in ["localhost", "a", "db-1.example.com", "example.com.", "_srv.x", "10.1", "fe80::1%eth0"] {
            check(host, true);
        }
        for host in
            ["", ".", "a..b", "two words", "a\0b", "-a", "a-", "b\u{fc}cher", "a/b", &long_label, &long_name]
        {
            check(host, false);
        }
    }
}
