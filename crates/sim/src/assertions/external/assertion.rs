//! The message `antithesis_assert`.

use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;

use super::catalog::declare;
use super::json::brief;
use crate::assertions::SiteKind;
use crate::assertions::record::check;

#[derive(Deserialize)]
pub(super) struct Assertion<'a> {
    id: Option<String>,
    message: Option<String>,
    assert_type: AssertType,
    /// `false` in an entry of the catalog.
    hit: bool,
    must_hit: bool,
    #[serde(default, deserialize_with = "truth")]
    condition: Option<bool>,
    location: Option<Location>,
    #[serde(borrow)]
    details: Option<&'a RawValue>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum AssertType {
    Always,
    Sometimes,
    Reachability,
}

#[derive(Deserialize)]
struct Location {
    file: Option<String>,
    /// Java has negative numbers for unknown lines.
    begin_line: Option<i64>,
}

pub(super) fn apply(assertion: &Assertion<'_>) -> Result<(), String> {
    let (kind, holds) = match (assertion.assert_type, assertion.must_hit) {
        (AssertType::Always, true) => (SiteKind::Always, assertion.condition),
        (AssertType::Always, false) => (SiteKind::AlwaysOrUnreachable, assertion.condition),
        (AssertType::Sometimes, _) => (SiteKind::Sometimes, assertion.condition),
        (AssertType::Reachability, true) => (SiteKind::Reachable, Some(true)),
        (AssertType::Reachability, false) => (SiteKind::Unreachable, Some(false)),
    };
    let id = assertion.id.as_deref().filter(|id| !id.is_empty());
    let name = assertion.message.as_deref().or(id).ok_or("the assertion needs a `message`")?;
    let location = assertion.location.as_ref();
    let file = location.and_then(|it| it.file.as_deref()).unwrap_or("(unknown file)");
    let line = location.and_then(|it| it.begin_line?.try_into().ok()).unwrap_or(0);
    let site = declare(id.unwrap_or(name), kind, name, (file, line), false)?;
    if assertion.hit {
        let details = assertion.details.map(RawValue::get).filter(|details| *details != "{}");
        check(site, holds.ok_or("the assertion needs a `condition`")?, || brief(details.unwrap_or_default()));
    }
    Ok(())
}

/// Python's SDK sends any value as the condition, so this follows Python. A script's `"false"` must not count as true.
fn truth<'a, D: Deserializer<'a>>(deserializer: D) -> Result<Option<bool>, D::Error> {
    Ok(Some(match Value::deserialize(deserializer)? {
        Value::Null => false,
        Value::Bool(value) => value,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty() && !text.eq_ignore_ascii_case("false"),
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
    }))
}
