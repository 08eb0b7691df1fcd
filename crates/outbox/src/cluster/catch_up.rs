//! Whether a follower has applied the entries that its leader has committed.
//!
//! Under load, a follower always lacks the newest entries. So it must have those of about 3 seconds ago, or those of
//! the first contact if that is more recent.

use tokio::time::Instant;

use super::CONTACT_TIMEOUT;

#[derive(Default)]
pub(super) struct CatchUp {
    /// `None` before the first contact, and during a transfer of the backlog.
    commits: Option<Commits>,
    /// The size of the records of the present transfer.
    received_bytes: u64,
}

/// Numbers of committed entries that the leader has announced.
#[derive(Clone, Copy)]
struct Commits {
    required: u64,
    /// It becomes `required` at the next rotation.
    next: u64,
    rotated: Instant,
    heard: Instant,
}

impl CatchUp {
    /// The leader has committed `count` entries.
    pub(super) fn handle_commit(&mut self, count: u64, now: Instant) {
        self.received_bytes = 0;
        self.commits = Some(match self.commits.filter(|old| now - old.heard < CONTACT_TIMEOUT) {
            Some(old) if now - old.rotated < CONTACT_TIMEOUT / 2 => Commits { heard: now, ..old },
            Some(old) => Commits { required: old.next, next: count, rotated: now, heard: now },
            None => Commits { required: count, next: count, rotated: now, heard: now },
        });
    }

    /// The leader has sent `bytes` of records, because it no longer has the entries that this node lacks.
    pub(super) fn handle_records(&mut self, bytes: u64) {
        self.commits = None;
        self.received_bytes += bytes;
    }

    /// Fails with the progress, unless a node that has applied `count` entries has caught up.
    pub(super) fn check(&self, count: u64) -> Result<(), String> {
        match self.commits {
            Some(commits) if count >= commits.required => Ok(()),
            Some(commits) => Err(format!("it has applied {count} of {} Raft entries", commits.next)),
            None => Err(format!("it has received {} MiB of the backlog", self.received_bytes >> 20)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_follower_may_lag_only_while_it_stays_in_contact() {
        let (mut catch_up, start) = (CatchUp::default(), Instant::now());
        // The leader commits 10 entries per second, and is not heard from second 5 to 9.
        for (second, required) in [(1, 10), (2, 10), (3, 10), (4, 10), (5, 30), (9, 90)] {
            catch_up.handle_commit(10 * second, start + Duration::from_secs(second));
            assert!(catch_up.check(required).is_ok() && catch_up.check(required - 1).is_err(), "{second}");
        }
        catch_up.handle_records(3 << 20);
        assert_eq!(catch_up.check(u64::MAX), Err("it has received 3 MiB of the backlog".into()));
    }
}
