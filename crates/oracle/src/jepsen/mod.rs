//! Reads and writes a [`Recording`](crate::Recording) as a Jepsen history in JSON lines.
//!
//! A client in any language can record such a history, and `elle-cli` can check the models that it knows.
//!
//! ```
//! use samestep_oracle::{Anomaly, Checker, Set, jepsen};
//!
//! let history = r#"
//!     {"process": 0, "type": "invoke", "f": "add", "value": 17}
//!     {"process": 0, "type": "ok", "f": "add", "value": 17}
//!     {"process": 1, "type": "invoke", "f": "read", "value": null}
//!     {"process": 1, "type": "ok", "f": "read", "value": []}
//! "#;
//! let set = Set::<jepsen::Scalar>::new();
//! let recording = jepsen::read(&set, history.as_bytes())?;
//! assert_eq!(set.check(&recording).unwrap_err().anomalies(), [Anomaly::Lost]);
//! # Ok::<(), jepsen::ReadError>(())
//! ```
//!
//! # Events
//!
//! Each line is a JSON object with one event. The lines are in real-time order. So write an invocation before
//! the request is sent, and its completion after the response arrives.
//!
//! | Field | Meaning |
//! |---|---|
//! | `process` | The client, an integer from 0. At most one of its calls may be in flight. Events of `"nemesis"` are skipped. |
//! | `type` | `"invoke"` starts a call. `"ok"` (done), `"fail"` (no effect) or `"info"` (unknown) completes it. |
//! | `f`, `value` | The operation; see below. A missing `value` is `null`. |
//! | `time` | Optional: nanoseconds of one clock, for explanations. It must not contradict the order of the calls. |
//! | `session` | Optional, in an invocation for [`Sessions`](crate::Sessions): an integer from 0, by default the `process`. With it, a session can outlive a process. |
//! | `error` | Optional: `"mismatch"` in a failed `cas` states that the register had another value. |
//!
//! Other fields, such as `index`, are ignored. The outcome of a call without a completion is unknown. Blank
//! lines, CRLF and a byte order mark are accepted. So is one JSON array of all events, with any line breaks.
//!
//! # Operations
//!
//! | Checker | `f` | `value` of `invoke` | `value` of `ok` |
//! |---|---|---|---|
//! | [`Registers<(), V>`](crate::Registers) | `read` | `null` | `v` |
//! | | `write` | `v` | the same |
//! | | `cas` | `[expected, new]` | the same |
//! | [`Registers<K, V>`](crate::Registers) | as above | `[key, value as above]` | `[key, value as above]` |
//! | [`Set`](crate::Set) | `add`, `remove` | `element` | the same |
//! | | `read` | `null` | `[element, ..]` |
//! | [`Log`](crate::Log) | `append` | `{"record": r}` | `{"record": r, "offset": 7}`; the offset is optional |
//! | | `read` | `{"from": 7}` | `{"from": 7, "records": [[7, r], ..]}` |
//! | [`Bank`](crate::Bank) | `create` | `{"account": balance, ..}` | the same |
//! | | `transfer` | `{"from": a, "to": b, "amount": 5}` | the same |
//! | | `read` | `null` | `{"account": balance, ..}` |
//! | [`Transactions`](crate::Transactions) | `txn`, or none | `[["append", k, v], ["r", k, null], ..]` | the same, with `["r", k, [v, ..]]` |
//! | [`Queue`](crate::Queue) | `enqueue`, `ack` | `element` | the same |
//! | | `dequeue` | `null` | `element`, or `null` if there is none |
//! | | `drain` | `null` | `[element, ..]` |
//! | [`Sessions`](crate::Sessions) | as for registers | | |
//! | [`Leases`](crate::Leases) | `acquire` | `{"lease": l, "holder": h}`; the holder is optional | the same, with `"token": 7` |
//! | | `write` | `{"lease": l, "token": 7}` | the same |
//!
//! - The key type selects between one register and many. A type of size zero, such as `()`, means one.
//! - `null` is the value of an empty register. In the result of `"r"`, it is an empty list.
//! - A failed `cas` without `"mismatch"` is [refused](crate::Answer::Refused): it reveals nothing about the
//!   register.
//! - An account such as `"7"` is read as an integer, if the account type accepts integers.
//! - A completion may omit `value` if the operation returns no result. The `value` of `fail` and `info` may
//!   also be an error text.
//! - `remove`, `create`, `ack`, `session`, and the operations of logs and leases are not in Jepsen's own workloads.
//!
//! # Limits
//!
//! [`read`] stops with [`ReadError::TooLarge`] at 64 MiB per event, 2 GiB in total, or 10,000,000 calls. It buffers
//! one event at a time.

mod error;
mod events;
mod formats;
mod json;
mod reader;
mod scalar;
mod writer;

pub use self::error::ReadError;
pub use self::formats::Format;
pub use self::reader::{read, read_with_lines};
pub use self::scalar::Scalar;
pub use self::writer::write;
