//! The side of the writer: forms groups, and applies their results.

use std::task::{Context, Poll};

use samestep_wal::AppendError;

use super::State;
use super::group::{Group, Key, Member};
use crate::error::Error;
use crate::format::record_bytes;
use crate::location::POSITIONS_MAX;

impl State {
    /// Ready with `true` once a group can be taken, and with `false` if the writer must end.
    pub(crate) fn poll_work(&mut self, cx: &Context<'_>) -> Poll<bool> {
        if self.is_stopped || self.was_writer_called && self.has_work() {
            return Poll::Ready(!self.is_stopped);
        }
        self.idle_writer = Some(cx.waker().clone());
        Poll::Pending
    }

    pub(crate) fn wake_writer(&mut self) {
        if self.has_work() {
            self.was_writer_called = true;
            self.woken.extend(self.idle_writer.take());
        }
    }

    pub(crate) fn queue_len(&self) -> usize {
        self.queue.len()
    }

    /// Takes the next group to write. Returns `None` while another one is in flight, or if there is nothing to write.
    pub(crate) fn take_group(&mut self) -> Option<Group> {
        while self.has_work() {
            let (mut group, bytes) = self.stage_group();
            let seals = group.members.iter().any(|member| member.request.seals);
            let has_updates = !group.manifest.updates.is_empty();
            let is_sealing = seals && (self.end.is_none() || self.zones.has_unsummarized());
            if !has_updates && !is_sealing {
                self.finish_members(group.members, None);
                continue;
            }
            let positions = self.zones.positions();
            if positions.end - positions.start + group.manifest.words.len() as u64 + 2 >= POSITIONS_MAX {
                group.unstage(&mut self.table);
                self.finish_members(group.members, Some(&Error::wal(AppendError::Exhausted)));
                continue;
            }
            let is_due = seals || self.zones.is_summary_due(self.limits.zone_bytes(self.zones.total_bytes()));
            group.summary = Some(self.zones.summary())
                .filter(|summary| is_due && !summary.is_empty())
                .map(<[u8]>::to_vec);
            group.position = positions.end;
            group.manifest.follows_summary = group.summary.is_some();
            group.manifest.log_count = self.table.staged_count();
            group.encoded_manifest = group.manifest.encode();
            if has_updates && !group.may_use_reserve() {
                group.reserve_wanted = self.reserve_wanted(bytes);
            }
            group.reserve_needed =
                self.limits.reserve_bytes(self.zones.live_bytes(), self.zones.largest_bytes());
            group.refills_reserve =
                std::mem::take(&mut self.has_pruned) && self.reserve_bytes < group.reserve_needed;
            self.is_writing = true;
            return Some(group);
        }
        None
    }

    /// Records the size of the reserve after a change.
    pub(crate) fn handle_reserve(&mut self, bytes: u64) {
        self.reserve_bytes = bytes;
    }

    /// Completes the group in flight. After an error, the write-ahead log must not contain its records.
    pub(crate) fn handle_written(&mut self, mut group: Group, result: Result<(), Error>) {
        assert!(std::mem::take(&mut self.is_writing), "a group must be in flight");
        match result {
            Ok(()) => self.apply(group),
            Err(error) => {
                group.unstage(&mut self.table);
                if error.is_no_space() && !self.is_stopped {
                    self.handle_no_space(group, error);
                } else {
                    self.finish_members(group.members, Some(&error));
                }
            }
        }
        self.wake_writer();
        if self.cleaning.is_sweeping() || self.idle_cleaner.is_some() && self.next_chore().is_some() {
            self.woken.extend(self.idle_cleaner.take());
        }
    }

    fn has_work(&self) -> bool {
        !self.is_writing && self.next_request().is_some()
    }

    /// During a sweep, the callers' requests wait.
    fn next_request(&self) -> Option<Key> {
        let (key, _) = self.queue.first_key_value()?;
        Some(*key).filter(|key| *key == Key::Rewrite || !self.cleaning.is_sweeping())
    }

    /// Stages requests in their order. Also returns the size of the callers' batches.
    fn stage_group(&mut self) -> (Group, u64) {
        let (mut group, mut bytes) = (Group::default(), 0);
        while let Some(key) = self.next_request().filter(|_| bytes < self.limits.group_bytes) {
            // The summary of a close must cover all earlier requests.
            if self.queue[&key].seals && !group.members.is_empty() {
                break;
            }
            let request = self.queue.remove(&key).expect("the request must be queued");
            let refusal = self.refusal.as_ref().filter(|(last, _)| request.grows && key <= *last);
            let staged = match request.reply.error().or_else(|| refusal.map(|(_, error)| error.clone())) {
                Some(error) => Err(error),
                None => match group.stage(&request.batch, &mut self.table) {
                    // The error would be wrong if the group failed, so the batch is checked again afterwards.
                    Err((log, _)) if self.table.is_changing(log) => {
                        self.queue.insert(key, request);
                        break;
                    }
                    staged => staged.map_err(|(_, error)| error),
                },
            };
            match staged {
                Ok(first) => {
                    bytes += if key == Key::Rewrite { 0 } else { request.batch.bytes() };
                    group.members.push(Member { key, request, first });
                }
                Err(error) => self.woken.extend(request.reply.finish(Err(error))),
            }
        }
        (group, bytes)
    }

    /// The size to which the reserve must grow before the logs grow by `bytes`. It grows in steps of a quarter.
    fn reserve_wanted(&self, bytes: u64) -> Option<u64> {
        let zone_bytes = self.zones.largest_bytes().max(bytes);
        let live_bytes = self.zones.live_bytes() + bytes;
        let needed = self.limits.reserve_bytes(live_bytes, zone_bytes);
        let ample = self.limits.reserve_bytes(live_bytes + needed / 4, zone_bytes + zone_bytes / 4);
        (self.reserve_bytes < needed).then_some(ample)
    }

    fn apply(&mut self, group: Group) {
        let (total_before, entries) = (self.zones.total_bytes(), group.manifest.words.len() as u64);
        let rewritten_bytes: u64 =
            group.rewritten_words().iter().map(|&words| record_bytes(8 * u64::from(words))).sum();
        if group.summary.is_some() {
            self.zones.seal();
        }
        self.zones.add_group(entries, group.manifest.entry_bytes(), &group.encoded_manifest);
        self.table.apply(group.manifest, self.zones.positions().end - 1, &mut self.zones);
        let bytes = self.zones.total_bytes() - total_before;
        self.written_bytes += bytes;
        self.rewritten_bytes += rewritten_bytes;
        let has_callers = group.members.iter().any(|member| member.key != Key::Rewrite);
        self.cleaning.handle_group(&self.zones, if has_callers { bytes - rewritten_bytes } else { 0 });
        self.finish_members(group.members, None);
    }

    /// Queues the members again that can still succeed: after a sweep, with the reserve, or without the rewrite.
    fn handle_no_space(&mut self, group: Group, error: Error) {
        let (grows, mut members) = (!group.may_use_reserve(), group.members);
        if grows {
            let reserve_bytes = group.reserve_wanted.unwrap_or(self.reserve_bytes);
            if self.end.is_some() || !self.cleaning.start_sweep(&self.zones, &self.limits, reserve_bytes) {
                self.refusal = members.last().map(|last| (last.key, error));
            }
        } else {
            let kept = members.split_off(if members[0].key == Key::Rewrite { 1 } else { members.len() });
            self.finish_members(std::mem::replace(&mut members, kept), Some(&error));
        }
        self.queue.extend(members.into_iter().map(|member| (member.key, member.request)));
    }

    fn finish_members(&mut self, members: Vec<Member>, error: Option<&Error>) {
        for Member { request, first, .. } in members {
            self.woken.extend(request.reply.finish(error.cloned().map_or(Ok(first), Err)));
        }
    }
}
