//! The messages of this crate's own macros.

use super::catalog::declare;
use crate::assertions::link::{KINDS, Message};

pub(super) fn apply(Message { kind, name, file, line, evaluation }: Message) -> Result<(), String> {
    let kind = KINDS.into_iter().find(|known| known.name() == kind);
    let kind = kind.ok_or(
        "the kind of check is unknown; build the executable with the test's version of samestep-sim",
    )?;
    let site = declare(&format!("{file}:{line} {name}"), kind, &name, &file, line)?;
    if let Some(evaluation) = evaluation {
        evaluation.record(site);
    }
    Ok(())
}
