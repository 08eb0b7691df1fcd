//! Learns which sites touch a word that two threads use, and one of them writes.

use std::collections::BTreeMap;

use crate::wire::SharedSite;

#[derive(Clone, Debug, Default)]
pub struct Sharing {
    words: BTreeMap<u64, Word>,
}

#[derive(Clone, Debug, Default)]
struct Word {
    first_user: u64,
    first_value: u64,
    has_other_user: bool,
    is_written: bool,
    /// The sites that have not been returned yet.
    sites: Vec<SharedSite>,
}

/// One access to a word.
#[derive(Clone, Copy, Debug)]
pub struct Touch {
    pub site: SharedSite,
    /// A thread or a goroutine.
    pub user: u64,
    pub writes: bool,
    /// A change shows the write of code that has no breakpoint.
    pub value: u64,
}

impl Sharing {
    /// Notes an access. Returns the sites that it shows to touch shared data.
    pub fn note(&mut self, word: u64, Touch { site, user, writes, value }: Touch) -> Vec<SharedSite> {
        let word = self.words.entry(word).or_insert(Word {
            first_user: user,
            first_value: value,
            ..Word::default()
        });
        word.has_other_user |= user != word.first_user;
        word.is_written |= writes || value != word.first_value;
        word.sites.push(site);
        if word.has_other_user && word.is_written { std::mem::take(&mut word.sites) } else { Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::{SharedSite, Sharing, Touch};

    #[test]
    fn a_word_is_shared_once_it_has_two_users_and_a_write() {
        let read = |user, site| Touch {
            site: SharedSite { site, is_store: false, is_atomic: false },
            user,
            writes: false,
            value: 0,
        };
        let mut sharing = Sharing::default();
        let mut note = |word, touch| sharing.note(word, touch).iter().map(|it| it.site).collect::<Vec<_>>();
        assert!(note(8, Touch { writes: true, ..read(1, 10) }).is_empty());
        assert!(note(16, read(1, 20)).is_empty());
        assert!(note(16, read(2, 21)).is_empty());
        assert_eq!(note(8, read(2, 11)), [10, 11]);
        assert_eq!(note(16, Touch { value: 7, ..read(1, 22) }), [20, 21, 22]);
        assert_eq!(note(16, read(1, 23)), [23]);
    }
}
