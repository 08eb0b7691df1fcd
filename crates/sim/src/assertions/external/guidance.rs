//! The message `antithesis_guidance`. Each new level is a feature of the run, from which the search can branch.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::value::RawValue;
use xxhash_rust::xxh3::xxh3_64;

use super::json::parse;
use super::with_world;
use crate::random::stream::combine;

#[derive(Deserialize)]
pub(super) struct Guidance<'a> {
    id: String,
    #[serde(rename = "guidance_type")]
    kind: Kind,
    maximize: bool,
    hit: bool,
    #[serde(borrow, rename = "guidance_data")]
    data: Option<&'a RawValue>,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Numeric,
    Boolean,
    Json,
}

/// An operand that is not finite is a string or null.
#[derive(Deserialize)]
struct Operands<'a> {
    #[serde(borrow)]
    left: &'a RawValue,
    right: &'a RawValue,
}

pub(super) fn apply(guidance: &Guidance<'_>) -> Result<(), String> {
    let Some(data) = guidance.data.filter(|_| guidance.hit) else { return Ok(()) };
    let hash = |text: &str| xxh3_64(text.as_bytes());
    let level = match guidance.kind {
        Kind::Numeric => {
            let Operands { left, right } = parse(data)?;
            let (Ok(left), Ok(right)) = (parse::<f64>(left), parse::<f64>(right)) else { return Ok(()) };
            level_of(if guidance.maximize { left - right } else { right - left })
        }
        Kind::Boolean => {
            let conditions: BTreeMap<String, &RawValue> = parse(data)?;
            let held = conditions.iter().filter(|(_, value)| value.get() == "true");
            held.map(|(name, _)| hash(name)).fold(0, combine).cast_signed()
        }
        Kind::Json => hash(data.get()).cast_signed(),
    };
    let id = !hash(&guidance.id);
    with_world(|core| {
        let levels = core.programs.sdk.guidance.entry(id).or_default();
        let is_new = match guidance.kind {
            Kind::Numeric => levels.last().is_none_or(|best| level > *best),
            Kind::Boolean | Kind::Json => !levels.contains(&level),
        };
        if is_new && levels.len() < LEVELS_MAX {
            levels.push(level);
            core.kernel.coverage.reach(combine(id, level.cast_unsigned()), core.kernel.choices.made());
        }
    });
    Ok(())
}

/// Rises with `difference`, by 16 levels per doubling. So each integer up to 32 has its own.
fn level_of(difference: f64) -> i64 {
    let magnitude = (difference.abs().to_bits() >> (f64::MANTISSA_DIGITS - 5)).cast_signed();
    if difference < 0.0 { -magnitude } else { magnitude }
}

/// Keeps one guidance from using up the features of a run.
const LEVELS_MAX: usize = 512;
