//! The check of a watcher: it gets each confirmed write once, in an order that agrees with the calls.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::{Pin, pin};
use std::rc::Rc;

use samestep_oracle::Answer;
use samestep_provider_traits::{Providers, TimeProvider};
use samestep_sim::SimContext;

use super::{Driver, RETRY_PAUSE};
use crate::client::{Fallible, Watcher};
use crate::connector::{Connector, with_sources};
use crate::generators::Model;

/// Runs a [`Watcher`] until it fails. The last argument gets `None` once it is open, and then each value.
pub(crate) type Watch = for<'a> fn(
    &'a SimContext,
    &'a [&'a str],
    &'a dyn Fn(Option<u64>),
) -> Pin<Box<dyn Future<Output = Fallible> + 'a>>;

pub(crate) fn watch<'a, W: Watcher>(
    node: &'a SimContext,
    servers: &'a [&'a str],
    report: &'a dyn Fn(Option<u64>),
) -> Pin<Box<dyn Future<Output = Fallible> + 'a>> {
    Box::pin(async move {
        let mut watcher = loop {
            match W::open(node, servers).await {
                Ok(watcher) => break watcher,
                Err(error) => node.providers().note_error(&with_sources(&*error)),
            }
            node.sleep(RETRY_PAUSE).await;
        };
        report(None);
        loop {
            report(Some(
                watcher
                    .next()
                    .await
                    .map_err(|error| format!("the watch fails: {}", with_sources(&*error)))?,
            ));
        }
    })
}

/// The view of one watcher.
#[derive(Default)]
struct Seen {
    /// The number of calls that had begun before the watcher was open.
    opened_after: Option<usize>,
    values: Vec<u64>,
}

impl<M: Model, C: Connector<M>> Driver<M, C> {
    /// Watches until the clients have ended, and each of their confirmed writes has arrived.
    pub(super) async fn check_watch(self: Rc<Self>, node: SimContext, watch: Watch) -> Fallible {
        let (servers, seen) = (self.servers(&node)?, RefCell::new(Seen::default()));
        let servers: Vec<&str> = servers.iter().map(|server| &**server).collect();
        let report = |value| match value {
            None => seen.borrow_mut().opened_after = Some(self.recording.borrow().calls().len()),
            Some(value) => {
                seen.borrow_mut().values.push(value);
                node.note_success(|| "event of a watch".to_owned());
            }
        };
        let mut watching = pin!(watch(&node, &servers, &report));
        let (limit, mut deadline) = (self.settings.recovery_limit / 2, None);
        loop {
            node.time().timeout(RETRY_PAUSE, &mut watching).await.unwrap_or(Ok(()))?;
            if self.finished.get() < self.settings.clients {
                continue;
            }
            let Some(missing) = self.missing(&seen.borrow())? else { return Ok(()) };
            if node.time().now() >= *deadline.get_or_insert(node.time().now().saturating_add(limit)) {
                return Err(format!("{missing}, even after {limit:?} without faults").into());
            }
        }
    }

    /// Fails if `seen` contradicts the calls. Otherwise returns what the watcher still lacks.
    fn missing(&self, seen: &Seen) -> Fallible<Option<String>> {
        let Some(opened_after) = seen.opened_after else { return Ok(Some("the watch does not open".into())) };
        let (recording, confirmed) = (self.recording.borrow(), self.confirmed.borrow());
        let (calls, written) =
            (recording.calls(), M::WRITTEN.expect("`Workload::watchers` must check the model"));
        let mut writes: BTreeMap<u64, (usize, bool)> = calls
            .iter()
            .enumerate()
            .filter_map(|(at, call)| Some((written(call.operation())?, (at, false))))
            .collect();
        // The call that began last, among those that have arrived.
        let mut latest = 0;
        for value in &seen.values {
            let (at, has_arrived) =
                writes.get_mut(value).ok_or(format!("the watch has {value}, which no call has written"))?;
            let (call, answered_after) = (&calls[*at], confirmed.get(&calls[*at].id()));
            if std::mem::replace(has_arrived, true) {
                return Err(format!("the watch has a write twice: {call}").into());
            }
            if answered_after.is_none() && !matches!(call.answer(), Answer::Unknown) {
                return Err(format!("the watch has a write that took no effect: {call}").into());
            }
            if answered_after.is_some_and(|after| *after <= latest) {
                return Err(format!(
                    "the watch has writes out of order: {} came before {call}",
                    calls[latest]
                )
                .into());
            }
            latest = latest.max(*at);
        }
        let awaited = writes.into_values().filter(|(at, has_arrived)| !has_arrived && *at >= opened_after);
        let missing = awaited.map(|(at, _)| &calls[at]).find(|call| confirmed.contains_key(&call.id()));
        Ok(missing.map(|call| format!("the watch lacks a confirmed write: {call}")))
    }
}
