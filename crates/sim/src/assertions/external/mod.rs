//! The checks of executables. They arrive as JSON messages, in protocol 1.1.0 of Antithesis's SDKs.

mod assertion;
mod catalog;
mod guidance;
mod json;
mod own;
pub(super) mod portable;

use std::collections::BTreeMap;
use std::future::Future;

use samestep_provider_traits::simulator::MESSAGE_BYTES_MAX;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::assertions::progress::mark_progress;
use crate::assertions::record::fail;
use crate::world::{WorldState, enter, registry};
use json::{brief, parse, quote_non_finite, shortened};
pub(crate) use own::decide_buggify;

/// Waits until any process of the run has called `setup_complete` of an Antithesis SDK. Any task can await this.
///
/// In [`Test::setup`](crate::Test::setup), it delays the clients until a server has made that call. If a
/// client makes it, use [`Test::faults_after_setup_complete`](crate::Test::faults_after_setup_complete).
///
/// # Panics
///
/// If it is polled outside of a run.
#[expect(clippy::manual_async_fn, reason = "the signature shows that the call itself needs no run")]
pub fn setup_complete() -> impl Future<Output = ()> {
    async { with_world(|core| core.programs.sdk.setup.clone()).requested().await }
}

/// Handles a message. One that is malformed fails the run, because it may be a false assertion.
pub(crate) fn apply_message(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let result = if bytes.len() > MESSAGE_BYTES_MAX {
        Err(format!("a message exceeds the limit of {MESSAGE_BYTES_MAX} bytes; send fewer details"))
    } else {
        apply_object(&quote_non_finite(&text))
    };
    if let Err(reason) = result {
        fail("invalid message of an SDK", format!("{}: {}", brief(&reason), brief(&text)), None);
    }
}

fn apply_object(text: &str) -> Result<(), String> {
    let object: BTreeMap<String, &RawValue> =
        serde_json::from_str(text).map_err(|error| format!("{error}; write one JSON object per line"))?;
    if object.contains_key("assert_type") && object.contains_key("condition") {
        return Err("an assertion must be the value of the key `antithesis_assert`".to_owned());
    }
    for (key, value) in object {
        match key.as_str() {
            "antithesis_assert" => assertion::apply(&parse(value)?)?,
            "antithesis_guidance" => guidance::apply(&parse(value)?)?,
            "antithesis_setup" => complete_setup(&parse(value)?),
            "antithesis_sdk" => {}
            // After an error, such as details that are not JSON, an SDK still sends the assertion.
            "antithesis_error" | "antithesis_warning" => {
                warn(&key, &format!("an SDK warns: {}", brief(value.get())));
            }
            "samestep_check" => parse::<own::Message>(value)?.apply()?,
            "samestep_progress" => mark_progress(&parse::<String>(value)?),
            _ if key.starts_with("antithesis_") => {
                let key = shortened(&key);
                warn(&key, &format!("the message {key:?} is unknown, and has no effect: check its spelling"));
            }
            _ => registry::note("event", &format!("{} {}", brief(&key), brief(value.get()))),
        }
    }
    Ok(())
}

#[derive(Deserialize)]
#[serde(tag = "status", rename_all = "lowercase")]
enum Setup {
    Complete,
}

fn complete_setup(Setup::Complete: &Setup) {
    registry::note("event", "setup_complete");
    if with_world(|core| core.programs.sdk.has_faults_from_start) {
        warn(
            "faults before setup_complete",
            "a program calls `setup_complete`, but faults do not wait for it: use `Test::faults_after_setup_complete`",
        );
    }
    with_world(|core| core.programs.sdk.setup.clone()).request();
}

fn warn(cause: &str, message: &str) {
    with_world(|core| core.diagnostics.warn(cause, message));
}

fn with_world<R>(body: impl FnOnce(&mut WorldState) -> R) -> R {
    enter(registry::current().expect("the caller must be a task of a simulated run"), body)
}
