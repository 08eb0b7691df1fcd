//! The positions of one topic's subscribers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use samestep_replay_traits::Index;

use super::{Cursor, Token};

/// A boundary between two records of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Point {
    /// Index of the record after it.
    pub(super) index: u64,
    /// Total size of the records before it.
    pub(super) offset: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Topic {
    /// The newest event.
    pub(super) head: Token,
    /// The position of the slowest subscriber. New subscribers start here.
    pub(super) floor: Position,
    /// The index of the record that created each subscription, and its position.
    pub(super) subscribers: BTreeMap<Arc<str>, (u64, Position)>,
    /// The subscribers by acknowledged sequence number and [`Position::from`], slowest first.
    pub(super) order: BTreeSet<(u64, Point, Arc<str>)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) acknowledged: Token,
    /// If events are pending, none precedes this point.
    pub(super) from: Point,
}

impl Point {
    /// The point after one more record of `bytes`.
    pub(super) fn after(self, bytes: u64) -> Self {
        Self { index: self.index + 1, offset: self.offset + bytes }
    }
}

impl Topic {
    /// The point from which the log must be kept for this topic, if events are pending.
    pub(super) fn pin(&self) -> Option<Point> {
        (self.floor.acknowledged != self.head).then_some(self.floor.from)
    }

    /// The invariant of a topic. Takes logarithmic time.
    pub(super) fn is_consistent(&self) -> bool {
        let floor = self.floor.acknowledged.seq();
        self.order.len() == self.subscribers.len()
            && self.order.first().is_none_or(|(slowest, ..)| *slowest == floor)
            && self.order.last().map_or(floor, |(fastest, ..)| *fastest) <= self.head.seq()
    }

    pub(super) fn cursor(&self, name: &str, end: Point) -> Option<Cursor> {
        self.subscribers.get(name).map(|&(created, position)| self.cursor_at(created, position, end))
    }

    pub(super) fn floor_cursor(&self, end: Point) -> Cursor {
        self.cursor_at(end.index, self.floor, end)
    }

    fn cursor_at(&self, created: u64, Position { acknowledged, from }: Position, end: Point) -> Cursor {
        Cursor {
            created: Index::new(created),
            acknowledged: acknowledged.seq(),
            published: self.head.seq(),
            read_from: Index::new(if acknowledged == self.head { end.index } else { from.index }),
        }
    }

    /// The position of `name`, or the one that it would start at.
    pub(super) fn position_of(&self, name: &str) -> Position {
        self.subscribers.get(name).map_or(self.floor, |(_, position)| *position)
    }

    /// Whether `token` lies between the position of `name` and the newest event.
    pub(super) fn is_pending(&self, name: &str, token: Token) -> bool {
        let (Position { acknowledged, from }, end, head) =
            (self.position_of(name), token.end(), self.head.end());
        let is_inside = (acknowledged.seq() + 1..self.head.seq()).contains(&token.seq())
            && (from.index + 1..head.index).contains(&end.index)
            && (from.offset..head.offset).contains(&end.offset);
        is_inside || (token == self.head && acknowledged != self.head)
    }

    pub(super) fn slowest(&self) -> Option<(&str, Position)> {
        self.order.first().map(|(_, _, name)| (&**name, self.position_of(name)))
    }

    /// Adds the event whose record begins at `start`. Only subscribers without lag are visited.
    pub(super) fn push(&mut self, token: Token, start: Point) {
        let mut current = Vec::new();
        while self.order.last().is_some_and(|(seq, ..)| *seq == self.head.seq()) {
            current.extend(self.order.pop_last());
        }
        for (seq, _, name) in current {
            self.subscribers.get_mut(&name).expect("the subscription must exist").1.from = start;
            self.order.insert((seq, start, name));
        }
        if self.floor.acknowledged == self.head {
            self.floor.from = start;
        }
        self.head = token;
    }

    pub(super) fn subscribe(&mut self, name: &str, created: u64) {
        self.insert(name.into(), created, self.floor);
    }

    pub(super) fn acknowledge(&mut self, name: &str, token: Token) {
        let (name, created, old) = self.remove(name);
        self.insert(name, created, Position { acknowledged: token, from: token.end() });
        if old.acknowledged.seq() == self.floor.acknowledged.seq() {
            self.raise_floor();
        }
    }

    pub(super) fn unsubscribe(&mut self, name: &str) {
        self.remove(name);
        self.raise_floor();
    }

    pub(super) fn insert(&mut self, name: Arc<str>, created: u64, position: Position) {
        self.order.insert((position.acknowledged.seq(), position.from, Arc::clone(&name)));
        self.subscribers.insert(name, (created, position));
    }

    fn remove(&mut self, name: &str) -> (Arc<str>, u64, Position) {
        let (name, (created, position)) =
            self.subscribers.remove_entry(name).expect("the subscription must exist");
        self.order.remove(&(position.acknowledged.seq(), position.from, Arc::clone(&name)));
        (name, created, position)
    }

    pub(super) fn raise_floor(&mut self) {
        let drained = Position { acknowledged: self.head, from: self.head.end() };
        self.floor = self.slowest().map_or(drained, |(_, position)| position);
    }
}
