//! The events of one table.

use crate::lmdb::error::ReadError;
use crate::lmdb::read_at::ReadAt;
use crate::lmdb::tree::Cursor;

/// An event of a log, borrowed from the reader until the next call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Event<'a> {
    /// The number of the event.
    pub number: u64,
    /// The bytes of the event, unchanged.
    pub value: &'a [u8],
}

/// Reads the events of one table, oldest first. The numbers of the events ascend, but may have gaps.
///
/// Memory use does not depend on the size of the table: the reader keeps one value and a few pages. After an
/// error, the reader does not advance, and the next call tries the same step again.
#[derive(Debug)]
pub struct Events<R: ?Sized = std::fs::File> {
    cursor: Cursor<R>,
    /// The number after the last event that was returned or skipped.
    next: u64,
    /// How many numbers the next skip passes, if the end of the corruption is unknown.
    step: u64,
}

impl<R: ReadAt + ?Sized> Events<R> {
    pub(crate) fn new(cursor: Cursor<R>) -> Self {
        Self { cursor, next: 0, step: 1 }
    }

    /// Moves to event `number`, or to the first one after it if it does not exist.
    ///
    /// This call reads nothing. The next call of [`Self::next_event`] searches for the event.
    pub fn seek(&mut self, number: u64) {
        self.cursor.seek(number);
        (self.next, self.step) = (number, 1);
    }

    /// Continues after `error`, an error of [`Self::next_event`]: moves past the events that cannot be read,
    /// and returns `true`. Returns `false`, and does not advance, if the position at which to continue cannot
    /// be determined.
    ///
    /// The range that is skipped can contain intact events. [`page_scan`](crate::page_scan) finds them.
    pub fn skip_damage(&mut self, error: &ReadError) -> bool {
        let (next, step) = match error {
            ReadError::Damaged { lost, .. } => match lost.last {
                Some(last) if last >= self.next => (last.checked_add(1), 1),
                _ => return false,
            },
            // The end of a bad sector is unknown.
            ReadError::TooLong { .. } => {
                (self.cursor.next_number().unwrap_or(self.next).max(self.next).checked_add(1), 1)
            }
            ReadError::Io { .. } => (self.next.checked_add(self.step), self.step.saturating_mul(2)),
            ReadError::Flags { .. } | ReadError::Changed | ReadError::NoIntegerKeys => return false,
        };
        let Some(next) = next else { return false };
        self.seek(next);
        self.step = step;
        true
    }

    /// The numbers of the first and the last event, or `None` if the table is empty. Reads only the pages on
    /// the paths to these two events.
    ///
    /// Afterwards, the reader is at the first event.
    ///
    /// # Errors
    ///
    /// The errors of [`Self::next_event`].
    pub fn bounds(&mut self) -> Result<Option<(u64, u64)>, ReadError> {
        let last = self.cursor.last_number()?;
        self.seek(0);
        let first = if self.advance()? { Some(self.event().number) } else { None };
        self.seek(0);
        Ok(first.zip(last))
    }

    /// Returns the next event, or `None` after the last one.
    ///
    /// # Errors
    ///
    /// [`ReadError`]. If a page is corrupt, the error lists the lost events. To continue after them, call
    /// [`Self::skip_damage`].
    #[inline]
    pub fn next_event(&mut self) -> Result<Option<Event<'_>>, ReadError> {
        Ok(if self.advance()? { Some(self.event()) } else { None })
    }

    /// Moves to the next event, which [`Self::event`] then returns. Returns `false` at the end.
    #[inline]
    pub(crate) fn advance(&mut self) -> Result<bool, ReadError> {
        let is_there = self.cursor.advance()?;
        if is_there {
            (self.next, self.step) = (self.event().number.saturating_add(1), 1);
        }
        Ok(is_there)
    }

    /// The event to which the last [`Self::advance`] moved.
    #[inline]
    pub(crate) fn event(&self) -> Event<'_> {
        let number = self.cursor.number().expect("the keys of a table of events must be numbers");
        Event { number, value: self.cursor.entry().value }
    }
}
