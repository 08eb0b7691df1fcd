//! Parses text such as `example.com:80` or `[::1]:80` into a host and a port.

use std::io::{self, ErrorKind};
use std::net::IpAddr;

/// A host and a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HostAddress {
    /// Without the brackets of an IPv6 address.
    pub(crate) host: String,
    pub(crate) port: u16,
}

impl HostAddress {
    pub(crate) fn parse(text: &str) -> io::Result<Self> {
        let parts = text.rsplit_once(':').and_then(|(host, port)| {
            // An IPv6 address without brackets has no port: its last group would be parsed as one.
            let host = match host.strip_prefix('[') {
                Some(rest) => rest.strip_suffix(']')?,
                None if host.contains(':') => return None,
                None => host,
            };
            Some((host, port.parse().ok()?))
        });
        match parts {
            Some((host, port)) if !host.is_empty() => Ok(Self { host: host.to_owned(), port }),
            _ => {
                let message = format!(
                    "address {text:?} is not a host and a port, such as \"localhost:80\" or \"[::1]:80\""
                );
                Err(io::Error::new(ErrorKind::InvalidInput, message))
            }
        }
    }
}

/// Parses `host` as an IP address. Returns `None` for a name. An IPv6 address may be in brackets, as in URLs.
///
/// For implementations of [`NetworkProvider::lookup`](crate::NetworkProvider::lookup).
pub fn parse_ip(host: &str) -> Option<IpAddr> {
    let in_brackets = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    match in_brackets {
        Some(inside) => inside.parse().ok().map(IpAddr::V6),
        None => host.parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::{HostAddress, parse_ip};

    #[test]
    fn address_is_split_into_host_and_port() {
        let check = |text: &str, expected: Option<(&str, u16)>| {
            let parsed = HostAddress::parse(text).ok();
            let parsed = parsed.as_ref().map(|address| (address.host.as_str(), address.port));
            assert_eq!(parsed, expected, "{text:?}");
        };
        check("example.com:443", Some(("example.com", 443)));
        check("10.0.0.1:80", Some(("10.0.0.1", 80)));
        check("[::1]:0", Some(("::1", 0)));
        check("[fe80::1%eth0]:80", Some(("fe80::1%eth0", 80)));
        for text in [
            "",
            ":80",
            "localhost",
            "localhost:",
            "localhost:http",
            "host:65536",
            "::1:80",
            "[::1]",
            "[::1:80",
        ] {
            check(text, None);
        }
    }

    #[test]
    fn brackets_are_for_ipv6_only() {
        assert_eq!(parse_ip("[::1]"), parse_ip("::1"));
        assert!(parse_ip("::1").is_some() && parse_ip("10.0.0.1").is_some());
        for name in ["[10.0.0.1]", "[::1", "localhost", "[]", ""] {
            assert_eq!(parse_ip(name), None, "{name:?}");
        }
    }
}
