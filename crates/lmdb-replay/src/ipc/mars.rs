//! Messages of protocol 2, between the two processes of Vere 4.x.
//!
//! The process mars (`urbit work` or `urbit boot`) runs the kernel, writes the log and dates the events. The other
//! process, urth, does the rest. There is no message for a replay: Vere replays its log with a command of its own.

use samestep_noun::Noun;

use crate::ipc::message::{MessageError, list, unknown, word};

/// A command to mars, the process of Vere 4.x that runs the kernel and writes the log. The sender is urth, the process
/// that talks to the network and the user.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Command {
    /// `[%poke mil ovum]`: apply and log an event. Mars adds the date.
    Poke {
        /// The time limit in milliseconds, or 0 for none.
        mil: u64,
        /// The event without its date: `[wire card]`.
        ovum: Noun,
    },
    /// `[%peek mil sample]`: read from the kernel.
    Peek {
        /// The time limit in milliseconds, or 0 for none.
        mil: u64,
        /// The argument of the read.
        sample: Noun,
    },
    /// `[%sync %save ~]`: make the state durable.
    Save,
    /// `[%live %pack ~]`: free memory.
    Pack,
    /// `[%live %meld how]`: free memory by deduplicating equal subtrees.
    Meld {
        /// An option of Vere, which this crate does not interpret.
        how: Noun,
    },
    /// `[%quiz %quac ~]` or `[%quiz %quic ~]`: report how memory is used.
    Quiz {
        /// The kind of report: `quac` or `quic`.
        kind: Noun,
    },
    /// `[%exit ~]`: exit.
    Exit,
    /// `[%boot [pill event props]]`: create a ship. Mars accepts this command only if it was started as `urbit boot`.
    Boot {
        /// The pill, the first event and the properties of the ship.
        with: Noun,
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
        let (tag, rest) = noun.as_pair()?;
        let tag = tag.to_cord()?;
        match (tag.as_str(), rest) {
            ("exit", rest) => return (rest.as_u64() == Some(0)).then_some(Self::Exit),
            ("boot", rest) => return rest.is_cell().then(|| Self::Boot { with: rest.clone() }),
            _ => {}
        }
        let (first, second) = rest.as_pair()?;
        let is_null = second.as_u64() == Some(0);
        match tag.as_str() {
            "poke" => Some(Self::Poke { mil: first.as_u64()?, ovum: second.clone() }),
            "peek" => Some(Self::Peek { mil: first.as_u64()?, sample: second.clone() }),
            "sync" if first.is_cord("save") && is_null => Some(Self::Save),
            "live" if first.is_cord("pack") && is_null => Some(Self::Pack),
            "live" if first.is_cord("meld") => Some(Self::Meld { how: second.clone() }),
            "quiz" if (first.is_cord("quac") || first.is_cord("quic")) && is_null => {
                Some(Self::Quiz { kind: first.clone() })
            }
            _ => None,
        }
    }

    /// Encodes the command.
    pub fn to_noun(&self) -> Noun {
        match self {
            Self::Poke { mil, ovum } => Noun::from(("poke", *mil, ovum)),
            Self::Peek { mil, sample } => Noun::from(("peek", *mil, sample)),
            Self::Save => Noun::from(("sync", "save", 0)),
            Self::Pack => Noun::from(("live", "pack", 0)),
            Self::Meld { how } => Noun::from(("live", "meld", how)),
            Self::Quiz { kind } => Noun::from(("quiz", kind, 0)),
            Self::Exit => Noun::from(("exit", 0)),
            Self::Boot { with } => Noun::from(("boot", with)),
        }
    }
}

/// A message from mars, the process of Vere 4.x that runs the kernel and writes the log. The receiver is urth, the
/// process that talks to the network and the user.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reply {
    /// `[%ripe [2 wynn] [who fake] event mug]`: sent once, at the start.
    Ripe {
        /// The version of the protocol. Vere 4.x sends 2. Decoding accepts any version.
        protocol: u64,
        /// The versions of the runtime, Hoon, Nock and other parts.
        wynn: Noun,
        /// The ship's number.
        who: Noun,
        /// Whether the ship is fake, that is, a local one for tests: 0 for yes, 1 for no.
        fake: Noun,
        /// The last event that the state includes.
        event: u64,
        /// The mug (31-bit hash) of the state.
        mug: u32,
    },
    /// `[%poke %.y effects]`: the event was applied and is durable.
    PokeDone {
        /// The effects of the event.
        effects: Noun,
    },
    /// `[%poke %.n goofs]`: the event was not applied.
    PokeBail {
        /// The reasons why the event was not applied.
        goofs: Vec<Noun>,
    },
    /// `[%peek value]`: the result of a read, in Vere's own format.
    Peek {
        /// The result of the read, or the reason why there is none.
        value: Noun,
    },
    /// `[%sync event mug]`: the state after `event` is durable.
    Sync {
        /// The last event that the durable state includes.
        event: u64,
        /// The mug (31-bit hash) of the state.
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
    /// `[%quiz value]`: the memory report, in Vere's own format.
    Quiz {
        /// The memory report.
        value: Noun,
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
        let pair = || rest.as_pair();
        match tag.to_cord()?.as_str() {
            "ripe" => {
                let [versions, ship, event, mug] = rest.as_tuple()?;
                let ((protocol, wynn), (who, fake)) = (versions.as_pair()?, ship.as_pair()?);
                Some(Self::Ripe {
                    protocol: protocol.as_u64()?,
                    wynn: wynn.clone(),
                    who: who.clone(),
                    fake: fake.clone(),
                    event: event.as_u64()?,
                    mug: word(mug)?,
                })
            }
            "poke" => match pair()? {
                (is_done, effects) if is_done.as_u64() == Some(0) => {
                    Some(Self::PokeDone { effects: effects.clone() })
                }
                (is_done, goofs) if is_done.as_u64() == Some(1) => {
                    Some(Self::PokeBail { goofs: list(goofs)? })
                }
                _ => None,
            },
            "peek" => Some(Self::Peek { value: rest.clone() }),
            "sync" => {
                let (event, mug) = pair()?;
                Some(Self::Sync { event: event.as_u64()?, mug: word(mug)? })
            }
            "live" => (rest.as_u64() == Some(0)).then_some(Self::Live),
            "slog" => {
                let (priority, tank) = pair()?;
                Some(Self::Slog { priority: priority.as_u64()?, tank: tank.clone() })
            }
            "flog" => Some(Self::Flog { cord: rest.clone() }),
            "quiz" => Some(Self::Quiz { value: rest.clone() }),
            _ => None,
        }
    }

    /// Encodes the reply.
    pub fn to_noun(&self) -> Noun {
        match self {
            Self::Ripe { protocol, wynn, who, fake, event, mug } => {
                Noun::from(("ripe", (*protocol, wynn), (who, fake), *event, u64::from(*mug)))
            }
            Self::PokeDone { effects } => Noun::from(("poke", true, effects)),
            Self::PokeBail { goofs } => Noun::from(("poke", false, Noun::list(goofs))),
            Self::Peek { value } => Noun::from(("peek", value)),
            Self::Sync { event, mug } => Noun::from(("sync", *event, u64::from(*mug))),
            Self::Live => Noun::from(("live", 0)),
            Self::Slog { priority, tank } => Noun::from(("slog", *priority, tank)),
            Self::Flog { cord } => Noun::from(("flog", cord)),
            Self::Quiz { value } => Noun::from(("quiz", value)),
        }
    }
}

/// The version of the protocol between urth and mars, the two processes of Vere 4.x.
pub const PROTOCOL: u64 = 2;
