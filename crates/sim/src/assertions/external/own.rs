//! The messages of the macros in provider-traits. They may only gain optional fields.

use samestep_provider_traits::assertions::Draw;
use serde::Deserialize;

use super::catalog::declare;
use crate::assertions::forward::SentEvaluation;
use crate::assertions::record::fail;
use crate::assertions::{Site, SiteKind, buggify};

#[derive(Deserialize)]
pub(super) struct Message {
    kind: String,
    name: String,
    file: String,
    line: u32,
    #[serde(default)]
    is_of_dependency: bool,
    /// `None` in an entry of the catalog, and for `buggify`.
    evaluation: Option<SentEvaluation>,
    /// The further fields are those of `buggify`, whose sites often lack a name.
    column: Option<u32>,
    probability_bits: Option<u64>,
    span: Option<u64>,
}

impl Message {
    pub(super) fn apply(&self) -> Result<(), String> {
        let site = self.declare()?;
        self.evaluation.iter().for_each(|evaluation| evaluation.record(site));
        Ok(())
    }

    fn declare(&self) -> Result<&'static Site, String> {
        let Self { name, file, line, .. } = self;
        let kind = KINDS.into_iter().find(|known| known.name() == self.kind);
        let kind = kind.ok_or(
            "the kind of check is unknown; build the executable with the test's version of Samestep",
        )?;
        let id = match self.column {
            // Replay lines contain this id, so it has no directory of the machine.
            Some(column) => format!("{}:{line}:{column} {name}", file.rsplit("/src/").next().unwrap_or(file)),
            None => format!("{file}:{line} {name}"),
        };
        declare(&id, kind, name, (file, *line), self.is_of_dependency)
    }
}

/// Answers the question of a `buggify` site in a program. One that is malformed fails the run.
pub(crate) fn decide_buggify(question: &[u8]) -> Option<u64> {
    let decide = |message: Message| {
        let firing = Draw::Firing(message.probability_bits.map(f64::from_bits));
        Ok(buggify::decide(message.declare()?, message.span.map_or(firing, Draw::Knob)))
    };
    let decided = serde_json::from_slice(question).map_err(|error| error.to_string()).and_then(decide);
    decided.map_err(|reason| fail("invalid message of `buggify!`", reason, None)).ok()?
}

pub(super) const KINDS: [SiteKind; 8] = [
    SiteKind::Always,
    SiteKind::AlwaysOrUnreachable,
    SiteKind::Sometimes,
    SiteKind::Reachable,
    SiteKind::Unreachable,
    SiteKind::SometimesAll,
    SiteKind::SometimesEach,
    SiteKind::Buggify,
];
