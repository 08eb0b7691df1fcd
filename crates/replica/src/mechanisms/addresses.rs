//! The addresses at which a node dials its peers.
//!
//! Only the log changes a member's address. The version of an address is the index at which a node has applied it, and
//! the newest version wins. An option only requests a change, and is stale once the member has left that address.

use std::collections::{BTreeMap, BTreeSet};

use crate::members::MemberRecord;

/// It also lists members that this node's own state lacks, because the node lags or restores a snapshot.
#[derive(Default)]
pub(crate) struct AddressBook(BTreeMap<u64, Listing>);

struct Listing {
    member: MemberRecord,
    /// It is 0 for an address that may not be committed.
    version: u64,
    former: BTreeSet<String>,
    /// The address in the member's own options.
    requested: Option<String>,
    /// The address at which the member has last accepted a call.
    reached: Option<String>,
}

impl AddressBook {
    pub(crate) fn learn(&mut self, member: &MemberRecord, version: u64) {
        let listing = self.0.entry(member.id).or_insert_with(|| Listing {
            member: member.clone(),
            version,
            former: BTreeSet::new(),
            requested: None,
            reached: None,
        });
        if version > listing.version {
            if listing.version > 0 && listing.member.address != member.address {
                listing.former.insert(listing.member.address.clone());
                listing.reached = None;
            }
            listing.member.clone_from(member);
            listing.version = version;
        }
    }

    pub(crate) fn learn_former(&mut self, id: u64, former: &BTreeSet<String>) {
        if let Some(listing) = self.0.get_mut(&id).filter(|listing| !listing.former.is_superset(former)) {
            listing.former.extend(former.iter().cloned());
        }
    }

    pub(crate) fn handle_request(&mut self, id: u64, address: Option<&str>) {
        if let Some(listing) = self.0.get_mut(&id) {
            listing.requested = address.map(str::to_owned);
        }
    }

    pub(crate) fn handle_reached(&mut self, id: u64, address: &str) {
        if let Some(listing) = self.0.get_mut(&id) {
            listing.reached = Some(address.to_owned());
        }
    }

    /// The newest record of the member `id`, and its version.
    pub(crate) fn member(&self, id: u64) -> Option<(&MemberRecord, u64)> {
        self.0.get(&id).map(|listing| (&listing.member, listing.version))
    }

    /// The address that the member `id` asks the leader to store.
    pub(crate) fn request(&self, id: u64) -> Option<&str> {
        let listing = self.0.get(&id)?;
        listing.requested.as_deref().filter(|address| listing.is_new(address))
    }

    /// The addresses to dial, in order. `configured` is from this node's options. A node that `avoids_original` may belong
    /// to a copy of the whole cluster, so a new address replaces the stored one.
    pub(crate) fn candidates(&self, id: u64, configured: Option<&str>, avoids_original: bool) -> Vec<String> {
        let Some(listing) = self.0.get(&id) else { return Vec::new() };
        let new = configured.filter(|address| listing.is_new(address));
        let stored = (new.is_none() || !avoids_original).then_some(listing.member.address.as_str());
        // The stale addresses come last. They find a member that has moved back.
        let mut addresses: Vec<String> = Vec::new();
        for address in [new, stored, listing.requested.as_deref(), configured].into_iter().flatten() {
            if !addresses.iter().any(|known| known == address) {
                addresses.push(address.to_owned());
            }
        }
        addresses.sort_by_key(|address| Some(address) != listing.reached.as_ref());
        addresses
    }
}

impl Listing {
    fn is_new(&self, address: &str) -> bool {
        address != self.member.address && !self.former.contains(address)
    }
}

#[cfg(test)]
mod tests {
    use super::{AddressBook, MemberRecord};

    /// The book after these addresses and versions of member 1.
    fn book(history: &[(&str, u64)]) -> AddressBook {
        let mut book = AddressBook::default();
        for (address, version) in history {
            book.learn(
                &MemberRecord { id: 1, address: (*address).into(), is_voter: true, directory: 0 },
                *version,
            );
        }
        book
    }

    #[test]
    fn the_newest_version_wins_in_any_order() {
        for history in [[("old", 5), ("new", 9), ("hint", 0)], [("hint", 0), ("new", 9), ("old", 5)]] {
            assert_eq!(book(&history).candidates(1, None, false), ["new"]);
        }
    }

    #[test]
    fn a_stale_option_is_dialed_last_and_never_requested() {
        let mut book = book(&[("old", 5), ("stored", 9)]);
        assert_eq!(book.candidates(1, Some("old"), true), ["stored", "old"]);
        for (address, request) in [("old", None), ("stored", None), ("new", Some("new"))] {
            book.handle_request(1, Some(address));
            assert_eq!(book.request(1), request);
        }
        book.learn_former(1, &["new".into()].into());
        assert_eq!(book.request(1), None);
    }

    #[test]
    fn a_copy_does_not_dial_an_address_that_its_options_replace() {
        let mut book = book(&[("stored", 5)]);
        assert_eq!(book.candidates(1, Some("new"), false), ["new", "stored"]);
        book.handle_reached(1, "stored");
        assert_eq!(book.candidates(1, Some("new"), false), ["stored", "new"]);
        assert_eq!(book.candidates(1, Some("new"), true), ["new"]);
    }
}
