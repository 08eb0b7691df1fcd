//! Makes sure that each kind of operation has worked. A typo in one query of an adapter would otherwise pass, because
//! a call that fails proves nothing.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use samestep_oracle::Answer;
use samestep_provider_traits::TimeProvider;
use samestep_sim::SimContext;

use super::session::{Attempt, Session};
use super::{Driver, RETRY_PAUSE};
use crate::client::Fallible;
use crate::connector::Connector;
use crate::generators::{Kind, Model};

impl<M: Model, C: Connector<M>> Driver<M, C> {
    /// Faults may have hit all calls of a kind. So this makes further calls, which the recording does not keep.
    pub(super) async fn cover_all_kinds(&self, node: &SimContext) -> Fallible {
        let mut missing = self.missing_kinds();
        if missing.is_empty() {
            return Ok(());
        }
        let checked = self.recording.take();
        let deadline = node.time().now().saturating_add(self.settings.recovery_limit / 4);
        let mut session = Session::new(self, node, self.settings.clients as u64);
        let servers = self.servers(node)?;
        let mut failures: BTreeMap<Kind, Vec<String>> = BTreeMap::new();
        // The index of the server, and whether it has done the last call.
        let (mut server, mut is_working) = (0, false);
        for _ in 0..CALLS_MAX {
            if missing.is_empty() || node.time().now() >= deadline {
                break;
            }
            let kind = Cell::new(None);
            let next = || {
                let operation = self.generator.borrow_mut().next(node.random());
                kind.set(Some(M::kind(&operation)));
                operation
            };
            let attempt = session.call(&servers[server], next).await?;
            let is_done = matches!(attempt, Attempt::Done { .. });
            match (kind.get(), &attempt) {
                (Some(kind), Attempt::Done { .. }) => drop(missing.remove(&kind)),
                (Some(kind), Attempt::Refused) if kind.is_optional => {
                    missing.retain(|other| *other != kind || !is_working);
                }
                (Some(kind), _) if is_working => {
                    failures.entry(kind).or_default().push(format!("{} {attempt}", servers[server]));
                }
                _ => {}
            }
            if !is_done && !is_working {
                server = (server + 1) % servers.len();
                node.sleep(RETRY_PAUSE).await;
            }
            is_working = is_done;
        }
        self.recording.replace(checked);
        for kind in missing {
            if let Some([.., _, _, last]) = failures.get(&kind).map(Vec::as_slice) {
                return Err(format!(
                    "no {} succeeds, although other calls do and no fault acts: {last}",
                    kind.name
                )
                .into());
            }
        }
        Ok(())
    }

    /// The kinds that were tried but never done, unless the adapter does not have them.
    fn missing_kinds(&self) -> BTreeSet<Kind> {
        let (mut done, mut failed) = (BTreeSet::new(), BTreeSet::new());
        for call in self.recording.borrow().calls() {
            let kind = M::kind(call.operation());
            match call.answer() {
                Answer::Done(_) => done.insert(kind),
                Answer::Refused if kind.is_optional => false,
                Answer::Refused | Answer::Unknown => failed.insert(kind),
            };
        }
        &failed - &done
    }
}

/// Bounds the extra calls if they take no simulated time.
const CALLS_MAX: usize = 400;
