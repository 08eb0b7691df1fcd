//! A backlog as canonical bytes. docs/outbox-format.md has their layout.

use samestep_replay_traits::Index;
use xxhash_rust::xxh64::xxh64;

use super::record::read_name;
use super::token::NUMBER_MAX;
use super::topic::{Point, Position, Topic};
use super::{Backlog, Token};
use crate::change::DecodeError;
use crate::ids::number::ProducerId;
use crate::window::Window;
use crate::wire::{WireReader, put_bytes, put_number};

impl Backlog {
    /// Encodes the state, with a checksum. Equal backlogs produce equal bytes. The events are not included.
    pub fn snapshot(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        out.push(VERSION);
        put_point(&mut out, self.end);
        put_number(&mut out, self.topics.len() as u64);
        for (name, topic) in &self.topics {
            put_bytes(&mut out, name.as_bytes());
            topic.head.encode(&mut out);
            put_position(&mut out, topic.floor);
            put_number(&mut out, topic.subscribers.len() as u64);
            for (name, &(created, position)) in &topic.subscribers {
                put_bytes(&mut out, name.as_bytes());
                put_number(&mut out, created);
                put_position(&mut out, position);
            }
        }
        put_number(&mut out, self.producers.len() as u64);
        for (id, window) in &self.producers {
            put_number(&mut out, id.get());
            put_number(&mut out, window.last);
            window.encode(&mut out);
        }
        out.extend(xxh64(&out, 0).to_le_bytes());
        out
    }

    /// Decodes the result of [`Self::snapshot`]. Then [replay](Self::replay) the log from [`Self::next_index`] on.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if `bytes` are corrupt, or from a later version.
    pub fn restore(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (content, checksum) = bytes.split_last_chunk().ok_or(DecodeError::Short)?;
        DecodeError::check("checksum", u64::from_le_bytes(*checksum) == xxh64(content, 0))?;
        let reader = &mut WireReader::new(content);
        DecodeError::check("magic", reader.take(MAGIC.len())? == MAGIC)?;
        match reader.byte()? {
            VERSION => {}
            found => return Err(DecodeError::Version { found }),
        }
        let end = read_point(reader, Point { index: NUMBER_MAX, offset: NUMBER_MAX })?;
        DecodeError::check("index", end.index > 0)?;
        let mut backlog = Self { end, ..Self::new() };
        for _ in 0..reader.number()? {
            let (name, topic) = (read_name(reader)?, read_topic(reader, end)?);
            DecodeError::check("topic", !backlog.topics.contains_key(name))?;
            backlog.subscription_count += topic.subscribers.len();
            backlog.update(name, |new| *new = topic);
        }
        for _ in 0..reader.number()? {
            let (id, last) = (ProducerId::new(reader.number()?), reader.number()?);
            backlog.producers.insert(id, Window::decode(reader, last, Index::new(end.index - 1))?);
        }
        DecodeError::check_end(reader).map(|()| backlog)
    }
}

fn read_topic(reader: &mut WireReader<'_>, end: Point) -> Result<Topic, DecodeError> {
    let head = Token::decode(reader)?;
    DecodeError::check("head", head.end().index <= end.index && head.end().offset <= end.offset)?;
    let mut topic = Topic { head, floor: read_position(reader, head)?, ..Topic::default() };
    for _ in 0..reader.number()? {
        let name = read_name(reader)?;
        DecodeError::check("subscriber", !topic.subscribers.contains_key(name))?;
        topic.insert(name.into(), reader.number()?, read_position(reader, head)?);
    }
    DecodeError::check("floor", topic.is_consistent()).map(|()| topic)
}

fn put_position(out: &mut Vec<u8>, position: Position) {
    position.acknowledged.encode(out);
    put_point(out, position.from);
}

fn read_position(reader: &mut WireReader<'_>, head: Token) -> Result<Position, DecodeError> {
    let acknowledged = Token::decode(reader)?;
    DecodeError::check("position", acknowledged.seq() < head.seq() || acknowledged == head)?;
    Ok(Position { acknowledged, from: read_point(reader, head.end())? })
}

fn put_point(out: &mut Vec<u8>, point: Point) {
    put_number(out, point.index);
    put_number(out, point.offset);
}

fn read_point(reader: &mut WireReader<'_>, max: Point) -> Result<Point, DecodeError> {
    let point = Point { index: reader.number()?, offset: reader.number()? };
    DecodeError::check("point", point.index <= max.index && point.offset <= max.offset).map(|()| point)
}

const MAGIC: &[u8] = b"samestep backlog";
const VERSION: u8 = 1;
