//! Endpoints: the address of a process, and a token for one receiver in it.

use serde::{Deserialize, Serialize};

use crate::compat::wire::{NetworkAddress, UID};

/// The destination of a message: a process and one receiver in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Endpoint {
    /// The address of the process.
    pub address: NetworkAddress,
    /// The token that identifies the receiver in the process.
    pub token: UID,
}

impl Endpoint {
    /// Creates the endpoint of the receiver `token` in the process at `address`.
    pub const fn new(address: NetworkAddress, token: UID) -> Self {
        Self { address, token }
    }

    /// Creates the endpoint of a well-known receiver in the process at `address`.
    pub const fn well_known(address: NetworkAddress, token: WellKnownToken) -> Self {
        Self { address, token: token.uid() }
    }

    /// The endpoint of receiver `index` in a group of receivers with consecutive tokens. `self` must be the endpoint of
    /// receiver 0. See [`UID::adjusted`].
    pub const fn adjusted(&self, index: u32) -> Self {
        Self { address: self.address, token: self.token.adjusted(index) }
    }

    /// Whether the token is valid, see [`UID::is_valid`].
    pub const fn is_valid(&self) -> bool {
        self.token.is_valid()
    }
}

/// The tokens of receivers that every process has. Tokens below [`WELL_KNOWN_RESERVED_COUNT`] are reserved for such
/// receivers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
#[repr(u32)]
pub enum WellKnownToken {
    /// Responds to messages for receivers that do not exist.
    EndpointNotFound = 0,
    /// Responds to each message, to show that the process is alive.
    Ping = 1,
    /// Responds to messages for receivers that the sender must not use.
    UnauthorizedEndpoint = 2,
    /// The first token that a program can use for its own well-known receivers.
    FirstAvailable = 3,
}

impl WellKnownToken {
    /// The token as a number.
    pub const fn as_u32(self) -> u32 {
        self as u32
    }

    /// The identifier of the receiver with this token.
    pub const fn uid(self) -> UID {
        UID::well_known(self as u32)
    }
}

/// Number of tokens that are reserved for well-known receivers: 0 to 63.
pub const WELL_KNOWN_RESERVED_COUNT: usize = 64;

const _: () = assert!((WellKnownToken::FirstAvailable as usize) < WELL_KNOWN_RESERVED_COUNT);

#[cfg(test)]
mod tests {
    use super::{Endpoint, WellKnownToken};
    use crate::compat::wire::{NetworkAddress, UID};

    #[test]
    fn a_well_known_endpoint_and_those_that_follow_it() {
        let address = NetworkAddress::parse("10.0.0.1:4500").unwrap();
        let ping = Endpoint::well_known(address, WellKnownToken::Ping);
        assert_eq!(ping.token, UID::new(u64::MAX, 1));
        assert!(ping.is_valid() && ping.token.is_well_known());
        assert_eq!(ping.adjusted(1).token, UID::new(0x0000_0000_ffff_ffff, 2));
        assert_eq!(ping.adjusted(1).address, address);
        assert!(!Endpoint::new(address, UID::default()).is_valid());
        assert_eq!(
            [WellKnownToken::UnauthorizedEndpoint.as_u32(), 3],
            [2, WellKnownToken::FirstAvailable as u32]
        );
    }

    #[test]
    fn an_endpoint_is_the_same_after_json() {
        let address = NetworkAddress::parse("[fe80::1]:1:tls").unwrap();
        let endpoint = Endpoint::new(address, UID::new(u64::MAX, u64::MAX - 1));
        let json = serde_json::to_string(&endpoint).unwrap();
        assert_eq!(serde_json::from_str::<Endpoint>(&json).unwrap(), endpoint);
    }
}
