//! Messages of protocol 1, between the king and the serf (`urbit serf`) of Vere 3.x.

use samestep_noun::Noun;

use crate::ipc::message::{MessageError, list, unknown, word};

/// A command from the king, which owns the log, to the serf, which runs the kernel.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Command {
    /// `[%live %exit code]`: exit.
    Exit {
        /// The exit code.
        code: u64,
    },
    /// `[%live %save event]`: make the state after `event` durable. `event` must be the last one that the state
    /// includes.
    Save {
        /// The last event that the state includes.
        event: u64,
    },
    /// `[%live %cram event]`: write the state after `event` as a [rock](crate::rock), a file that every release of Vere
    /// can load. `event` must be the last one that the state includes.
    Cram {
        /// The last event that the state includes.
        event: u64,
    },
    /// `[%live %pack ~]`: free memory.
    Pack,
    /// `[%live %meld ~]`: free memory by deduplicating equal subtrees.
    Meld,
    /// `[%peek mil sample]`: read from the kernel.
    Peek {
        /// The time limit in milliseconds, or 0 for none.
        mil: u64,
        /// The argument of the read.
        sample: Noun,
    },
    /// `[%play event list]`: replay the events in `list`, of which the first is number `event`. If `event` is
    /// 1, the events boot the kernel.
    Play {
        /// The number of the first event in `list`.
        event: u64,
        /// The events, at least one.
        list: Vec<Noun>,
    },
    /// `[%work mil job]`: apply a new event, which is not in the log yet.
    Work {
        /// The time limit in milliseconds, or 0 for none.
        mil: u64,
        /// The event with its date: `[now ovum]`.
        job: Noun,
    },
}

impl Command {
    /// Decodes a command.
    ///
    /// # Errors
    ///
    /// [`MessageError::Unknown`] if the noun is a message of another kind or protocol, or no message.
    pub fn from_noun(noun: &Noun) -> Result<Self, MessageError> {
        Self::parse(noun).ok_or_else(|| unknown(noun))
    }

    fn parse(noun: &Noun) -> Option<Self> {
        let [tag, first, second] = noun.as_tuple()?;
        match tag.to_cord()?.as_str() {
            "live" => match (first.to_cord()?.as_str(), second.as_u64()?) {
                ("exit", code) => Some(Self::Exit { code }),
                ("save", event) => Some(Self::Save { event }),
                ("cram", event) => Some(Self::Cram { event }),
                ("pack", 0) => Some(Self::Pack),
                ("meld", 0) => Some(Self::Meld),
                _ => None,
            },
            "peek" => Some(Self::Peek { mil: first.as_u64()?, sample: second.clone() }),
            "play" => {
                let list = list(second).filter(|list| !list.is_empty())?;
                Some(Self::Play { event: first.as_u64()?, list })
            }
            "work" => Some(Self::Work { mil: first.as_u64()?, job: second.clone() }),
            _ => None,
        }
    }

    /// Encodes the command.
    pub fn to_noun(&self) -> Noun {
        match self {
            Self::Exit { code } => Noun::from(("live", "exit", *code)),
            Self::Save { event } => Noun::from(("live", "save", *event)),
            Self::Cram { event } => Noun::from(("live", "cram", *event)),
            Self::Pack => Noun::from(("live", "pack", 0)),
            Self::Meld => Noun::from(("live", "meld", 0)),
            Self::Peek { mil, sample } => Noun::from(("peek", *mil, sample)),
            Self::Play { event, list } => Noun::from(("play", *event, Noun::list(list))),
            Self::Work { mil, job } => Noun::from(("work", *mil, job)),
        }
    }
}

/// A message from a serf to the king. A goof is `[mote tang]`: the kind of failure and its trace.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reply {
    /// `[%ripe [1 hoon nock] event mug]`: sent once, at the start.
    Ripe {
        /// The version of the protocol. Vere 3.x sends 1. Decoding accepts any version.
        protocol: u64,
        /// The version of Hoon.
        hoon: u64,
        /// The version of Nock.
        nock: u64,
        /// The last event that the state includes.
        event: u64,
        /// The mug (31-bit hash) of the state, or 0 before the first event.
        mug: u32,
    },
    /// `[%live ~]`: the command succeeded.
    Live,
    /// `[%slog priority tank]`: a text to print. May arrive at any time.
    Slog {
        /// The priority of the text.
        priority: u64,
        /// The text as a tank, Hoon's tree of texts and line breaks.
        tank: Noun,
    },
    /// `[%flog cord]`: a text to print. May arrive at any time.
    Flog {
        /// The text.
        cord: Noun,
    },
    /// `[%peek %done unit]`: the read succeeded.
    PeekDone {
        /// The unit that the kernel returned: 0 (`~`) if the read has no result.
        value: Noun,
    },
    /// `[%peek %bail goof]`: the read failed.
    PeekBail {
        /// The kind and the trace of the failure.
        goof: Noun,
    },
    /// `[%play %done mug]`: all events were applied.
    PlayDone {
        /// The mug (31-bit hash) of the state.
        mug: u32,
    },
    /// `[%play %bail event mug goof]`: the event after `event` failed. The serf keeps the state after
    /// `event`.
    PlayBail {
        /// The last event that was applied.
        event: u64,
        /// The mug (31-bit hash) of the state after `event`.
        mug: u32,
        /// The kind and the trace of the failure.
        goof: Noun,
    },
    /// `[%work %done event mug effects]`: the event was applied.
    WorkDone {
        /// The number of the event.
        event: u64,
        /// The mug (31-bit hash) of the state after the event.
        mug: u32,
        /// The effects of the event.
        effects: Noun,
    },
    /// `[%work %swap event mug job effects]`: the event failed. In its place, the serf applied `job`, an event that
    /// describes the failure.
    WorkSwap {
        /// The number of the event.
        event: u64,
        /// The mug (31-bit hash) of the state after `job`.
        mug: u32,
        /// The event that the serf applied, with its date. The king must log this one.
        job: Noun,
        /// The effects of `job`.
        effects: Noun,
    },
    /// `[%work %bail goofs]`: the event failed, and the event that describes this failure failed, too. The state did
    /// not change.
    WorkBail {
        /// The two failures, the later one first: the failure of the event that describes the error, and then
        /// the failure of the original event.
        goofs: Vec<Noun>,
    },
}

impl Reply {
    /// Decodes a reply.
    ///
    /// # Errors
    ///
    /// [`MessageError::Unknown`] if the noun is a message of another kind or protocol, or no message.
    pub fn from_noun(noun: &Noun) -> Result<Self, MessageError> {
        Self::parse(noun).ok_or_else(|| unknown(noun))
    }

    fn parse(noun: &Noun) -> Option<Self> {
        let (tag, rest) = noun.as_pair()?;
        match tag.to_cord()?.as_str() {
            "ripe" => {
                let [versions, event, mug] = rest.as_tuple()?;
                let [protocol, hoon, nock] = versions.as_tuple()?;
                Some(Self::Ripe {
                    protocol: protocol.as_u64()?,
                    hoon: hoon.as_u64()?,
                    nock: nock.as_u64()?,
                    event: event.as_u64()?,
                    mug: word(mug)?,
                })
            }
            "live" => (rest.as_u64() == Some(0)).then_some(Self::Live),
            "slog" => {
                let (priority, tank) = rest.as_pair()?;
                Some(Self::Slog { priority: priority.as_u64()?, tank: tank.clone() })
            }
            "flog" => Some(Self::Flog { cord: rest.clone() }),
            "peek" => match Self::kind(rest)? {
                (kind, value) if kind.is_cord("done") => Some(Self::PeekDone { value: value.clone() }),
                (kind, goof) if kind.is_cord("bail") => Some(Self::PeekBail { goof: goof.clone() }),
                _ => None,
            },
            "play" => Self::parse_play(rest),
            "work" => Self::parse_work(rest),
            _ => None,
        }
    }

    fn kind(rest: &Noun) -> Option<(&Noun, &Noun)> {
        rest.as_pair()
    }

    fn parse_play(rest: &Noun) -> Option<Self> {
        let (kind, rest) = Self::kind(rest)?;
        if kind.is_cord("done") {
            return Some(Self::PlayDone { mug: word(rest)? });
        }
        let [event, mug, goof] = rest.as_tuple()?;
        let bail = Self::PlayBail { event: event.as_u64()?, mug: word(mug)?, goof: goof.clone() };
        kind.is_cord("bail").then_some(bail)
    }

    fn parse_work(rest: &Noun) -> Option<Self> {
        let (kind, rest) = Self::kind(rest)?;
        match kind.to_cord()?.as_str() {
            "done" => {
                let [event, mug, effects] = rest.as_tuple()?;
                Some(Self::WorkDone { event: event.as_u64()?, mug: word(mug)?, effects: effects.clone() })
            }
            "swap" => {
                let [event, mug, job, effects] = rest.as_tuple()?;
                let (event, mug) = (event.as_u64()?, word(mug)?);
                Some(Self::WorkSwap { event, mug, job: job.clone(), effects: effects.clone() })
            }
            "bail" => Some(Self::WorkBail { goofs: list(rest)? }),
            _ => None,
        }
    }

    /// Encodes the reply.
    pub fn to_noun(&self) -> Noun {
        let mug = |mug: &u32| u64::from(*mug);
        match self {
            Self::Ripe { protocol, hoon, nock, event, mug: state } => {
                Noun::from(("ripe", (*protocol, *hoon, *nock), *event, mug(state)))
            }
            Self::Live => Noun::from(("live", 0)),
            Self::Slog { priority, tank } => Noun::from(("slog", *priority, tank)),
            Self::Flog { cord } => Noun::from(("flog", cord)),
            Self::PeekDone { value } => Noun::from(("peek", "done", value)),
            Self::PeekBail { goof } => Noun::from(("peek", "bail", goof)),
            Self::PlayDone { mug: state } => Noun::from(("play", "done", mug(state))),
            Self::PlayBail { event, mug: state, goof } => {
                Noun::from(("play", "bail", *event, mug(state), goof))
            }
            Self::WorkDone { event, mug: state, effects } => {
                Noun::from(("work", "done", *event, mug(state), effects))
            }
            Self::WorkSwap { event, mug: state, job, effects } => {
                Noun::from(("work", "swap", *event, mug(state), job, effects))
            }
            Self::WorkBail { goofs } => Noun::from(("work", "bail", Noun::list(goofs))),
        }
    }

    /// Whether the message is a text to print, and not the reply to a command.
    pub fn is_slog(&self) -> bool {
        matches!(self, Self::Slog { .. } | Self::Flog { .. })
    }
}

/// The version of the protocol between king and serf, the two processes of Vere 3.x.
pub const PROTOCOL: u64 = 1;
/// The version of Hoon that Vere 3.x reports.
pub const HOON: u64 = 139;
/// The version of Nock that Vere 3.x reports.
pub const NOCK: u64 = 4;
