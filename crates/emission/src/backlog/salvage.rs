//! Replays a log in which some records are unreadable.
//!
//! The kind of a lost record is unknown. Later records show its effects: an event skips a sequence number, an
//! acknowledgement names an unknown subscriber, or a topic starts again. Each such effect is added when it shows.

use std::collections::BTreeMap;

use super::record::{Event, OVERHEAD_BYTES, Record};
use super::topic::{Point, Topic};
use super::{Backlog, Token};
use crate::change::{DecodeError, Origin};
use crate::window::NumberStatus;

struct Salvage<'a> {
    backlog: &'a mut Backlog,
    /// The start of each lost record. Its offset is a lower bound.
    holes: Vec<Point>,
    /// The topics that have lost their last known subscriber after a hole. An unknown one may have kept them.
    removed: BTreeMap<String, Topic>,
}

impl Backlog {
    /// Applies each of `entries` like [`Self::replay`], but tolerates lost records. Pass an empty entry in
    /// place of each unreadable record.
    ///
    /// The effect of a lost record is reconstructed if a later record implies it. A lost event that precedes
    /// an intact one stays pending, so its subscribers must skip it with [`Event::token_before`]. These
    /// effects cannot be reconstructed: the newest event of a topic, an acknowledgement, a removal, and a
    /// subscription that has acknowledged nothing since.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if an entry is corrupt, is from a later version, or belongs to another log. The
    /// backlog is then unusable.
    pub fn salvage<'a>(&mut self, entries: impl IntoIterator<Item = &'a [u8]>) -> Result<(), DecodeError> {
        let mut salvage = Salvage { backlog: self, holes: Vec::new(), removed: BTreeMap::new() };
        entries.into_iter().try_for_each(|entry| salvage.replay(entry))
    }
}

impl Salvage<'_> {
    fn replay(&mut self, entry: &[u8]) -> Result<(), DecodeError> {
        let start = self.backlog.end;
        if entry.is_empty() {
            self.holes.push(start);
            self.backlog.end = start.after(OVERHEAD_BYTES);
            return Ok(());
        }
        if self.holes.is_empty() {
            return self.backlog.replay(entry);
        }
        let record = Record::decode(self.backlog.next_index(), entry)?;
        match record {
            Record::Event(event) => return self.add_event(event),
            Record::Acknowledge { topic, name, token } if !self.backlog.fits(&record) => {
                self.force_position(topic, name, token)?;
            }
            // The removal of the subscription is lost.
            Record::Subscribe { topic, name } if !self.backlog.fits(&record) => {
                self.backlog.update(topic, |topic| {
                    let floor = topic.floor;
                    topic.unsubscribe(name);
                    topic.floor = floor;
                    topic.subscribe(name, start.index);
                });
            }
            Record::Unsubscribe { .. } if !self.backlog.fits(&record) => {}
            _ => {
                self.note_removal(&record);
                self.backlog.apply(&record);
                return Ok(());
            }
        }
        self.backlog.end = self.backlog.end.after(record.bytes());
        Ok(())
    }

    fn add_event(&mut self, event: Event<'_>) -> Result<(), DecodeError> {
        let (Event { topic, token, origin, .. }, before) = (event, event.token_before());
        DecodeError::check("position", before.end().offset >= self.backlog.end.offset)?;
        self.backlog.end = before.end();
        if token.seq() > 1 {
            self.revive(topic);
        }
        self.removed.remove(topic);
        if token.seq() <= self.head(topic).seq() {
            self.restart(topic);
        }
        self.extend_to(topic, before)?;
        // The producer's retirement is lost.
        if let Some(Origin { producer, number }) = origin
            && self
                .backlog
                .producers
                .get(&producer)
                .is_some_and(|it| it.status(number) != NumberStatus::NotEmitted)
        {
            self.backlog.producers.remove(&producer);
        }
        let record = Record::Event(event);
        DecodeError::check("position", self.backlog.fits(&record))?;
        self.backlog.apply(&record);
        Ok(())
    }

    /// Applies an acknowledgement whose subscription or event is lost.
    fn force_position(&mut self, topic: &str, name: &str, token: Token) -> Result<(), DecodeError> {
        let end = &mut self.backlog.end;
        DecodeError::check("position", token.end().index <= end.index)?;
        end.offset = end.offset.max(token.end().offset);
        let created = end.index;
        self.revive(topic);
        if token.index() > self.head(topic).index() && token.seq() <= self.head(topic).seq() {
            self.restart(topic);
        }
        self.extend_to(topic, token)?;
        let head = self.head(topic);
        // Without the acknowledgement, the subscriber only gets events again.
        if token != head && (token.seq() >= head.seq() || token.end() >= head.end()) {
            return Ok(());
        }
        self.backlog.subscription_count += usize::from(self.backlog.cursor(topic, name).is_none());
        self.backlog.update(topic, |topic| {
            if !topic.subscribers.contains_key(name) {
                topic.subscribe(name, created);
            }
            topic.acknowledge(name, token);
            topic.raise_floor();
        });
        Ok(())
    }

    /// Adds the lost events of `topic` up to that of `token`.
    fn extend_to(&mut self, topic: &str, token: Token) -> Result<(), DecodeError> {
        if token.seq() > self.head(topic).seq() {
            // A reader must meet a hole before the gap. No intact event of the topic follows the last one.
            let hole = self.holes[..self.holes.partition_point(|hole| hole.index < token.end().index)].last();
            let hole = *hole.ok_or(DecodeError::Field { name: "position" })?;
            self.backlog.update(topic, |topic| topic.push(token, hole.max(topic.head.end())));
        }
        Ok(())
    }

    /// Empties `topic`, whose last subscriber has left without a trace. Later subscribers stay.
    fn restart(&mut self, topic: &str) {
        self.replace(topic, Topic::default(), self.head(topic).end().index);
    }

    /// Undoes the removal of `topic`, which a lost subscription has kept.
    fn revive(&mut self, topic: &str) {
        if let Some(old) = self.removed.remove(topic) {
            self.replace(topic, old, 0);
        }
    }

    /// Replaces `topic` by `new`, which has no subscribers. Keeps the subscriptions from the index `first` on.
    fn replace(&mut self, topic: &str, mut new: Topic, first: u64) {
        let old = self.backlog.topics.get(topic).into_iter().flat_map(|old| &old.subscribers);
        for (name, &(created, _)) in old {
            if created >= first {
                new.subscribe(name, created);
            } else {
                self.backlog.subscription_count -= 1;
            }
        }
        self.backlog.update(topic, |old| *old = new);
    }

    fn note_removal(&mut self, record: &Record<'_>) {
        if let Record::Unsubscribe { topic, .. } = *record
            && let Some(&Topic { head, floor, ref subscribers, .. }) = self.backlog.topics.get(topic)
            && subscribers.len() == 1
            && head.seq() > 0
        {
            self.removed.insert(topic.into(), Topic { head, floor, ..Topic::default() });
        }
    }

    fn head(&self, topic: &str) -> Token {
        self.backlog.newest(topic).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use samestep_replay_traits::Index;

    use super::*;
    use crate::ids::number::ProducerId;

    /// A log of 40 calls on two topics, with two subscribers and one producer.
    fn history(seed: u64) -> (Backlog, Vec<Vec<u8>>) {
        let (mut backlog, mut log) = (Backlog::new(), Vec::new());
        let (producer, mut number) = (ProducerId::new(7), 0);
        for step in 0..40 {
            let draw = xxhash_rust::xxh64::xxh64(&[step], seed);
            let (topic, name) =
                (["a", "b"][usize::from(draw & 1 == 1)], ["x", "y"][usize::from(draw & 2 == 2)]);
            match (draw >> 8) % 12 {
                0..=4 => {
                    number += 1;
                    let (events, origin) = ([(topic, &b"payload"[..])], Some(Origin { producer, number }));
                    backlog.publish(events, origin, seed, u64::MAX, &mut log).unwrap();
                }
                5 | 6 => backlog.subscribe(topic, name, &mut log).unwrap(),
                7..=9 => {
                    if let Some(&token) = pending(&backlog, &log, topic, name).first() {
                        backlog.acknowledge(topic, name, token, &mut log).unwrap();
                    }
                }
                10 => backlog.unsubscribe(topic, name, &mut log).unwrap(),
                _ => {
                    backlog.retire_producer(producer, &mut log);
                    number = 0;
                }
            }
        }
        (backlog, log)
    }

    /// The readable events that the subscriber would get.
    fn pending(backlog: &Backlog, log: &[Vec<u8>], topic: &str, name: &str) -> Vec<Token> {
        let Some(cursor) = backlog.cursor(topic, name) else { return Vec::new() };
        let records = (1..).map(Index::new).zip(log).filter(|(index, _)| *index >= cursor.read_from);
        let events = records.filter_map(|(index, record)| Event::decode(index, record).ok()?);
        let tokens = events.filter(|event| event.topic == topic).map(|event| event.token);
        tokens.filter(|token| token.seq() > cursor.acknowledged).collect()
    }

    #[test]
    fn a_lost_record_takes_no_other_event_from_a_subscriber() {
        for seed in 0..300 {
            let (whole, log) = history(seed);
            for lost in 0..log.len() {
                let (mut backlog, mut rest) = (Backlog::new(), log.clone());
                rest[lost].clear();
                backlog
                    .salvage(rest.iter().map(Vec::as_slice))
                    .unwrap_or_else(|it| panic!("{seed} {lost}: {it}"));
                assert_eq!(Backlog::restore(&backlog.snapshot()).as_ref(), Ok(&backlog), "{seed} {lost}");
                for (topic, name, cursor) in whole.cursors() {
                    let is_acknowledgement = |(index, record): (u64, &Vec<u8>)| {
                        let record = Record::decode(Index::new(index), record);
                        matches!(record, Ok(Record::Acknowledge { topic: t, name: n, .. }) if (t, n) == (topic, name))
                    };
                    let is_lost_subscription = matches!(
                        Record::decode(Index::new(lost as u64 + 1), &log[lost]),
                        Ok(Record::Subscribe { topic: t, .. }) if t == topic
                    );
                    let mut later = (1..).zip(&rest).skip(usize::try_from(cursor.created.get()).unwrap());
                    // Nothing shows the position of a subscriber that has acknowledged nothing.
                    if !is_lost_subscription || later.any(is_acknowledgement) {
                        let kept = pending(&backlog, &rest, topic, name);
                        assert!(
                            kept.ends_with(&pending(&whole, &rest, topic, name)),
                            "{seed} {lost} {topic} {name}"
                        );
                    }
                }
            }
        }
    }

    #[test]
    fn many_lost_records_leave_a_valid_backlog() {
        for seed in 0..3000 {
            let (mut backlog, mut log) = (Backlog::new(), history(seed).1);
            let is_lost = |at: &u8| xxhash_rust::xxh64::xxh64(&[*at, 0], seed).is_multiple_of(4);
            (0..).zip(&mut log).filter(|(at, _)| is_lost(at)).for_each(|(_, record)| record.clear());
            backlog.salvage(log.iter().map(Vec::as_slice)).unwrap_or_else(|it| panic!("{seed}: {it}"));
            assert_eq!(Backlog::restore(&backlog.snapshot()), Ok(backlog), "{seed}");
        }
    }
}
