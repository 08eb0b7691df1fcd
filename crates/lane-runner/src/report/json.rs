//! The record with its verdicts as JSON, for programs and for `merge`.

use samestep_secrets::Masked;
use serde_json::{Value, json};

use crate::report::{Judged, headline};
use crate::verdict::Verdict;

/// The file. It contains the transcripts of failed lanes. The report of a shard contains all transcripts, because only
/// `merge` can compare them with those of other shards.
pub(crate) fn render(judged: &Judged<'_>) -> Masked {
    let mut record = judged.record.clone();
    for (lane, report) in record.lanes.iter_mut().zip(&judged.lanes) {
        if record.shard.is_none() && !matches!(report.verdict, Verdict::Failed(_)) {
            lane.tally.drop_texts();
        }
    }
    let mut value = serde_json::to_value(&record).expect("a record must have only values that JSON can hold");
    for (lane, report) in judged.lanes.iter().enumerate() {
        let of_lane = &mut value["lanes"][lane];
        let (verdict, why) = match &report.verdict {
            Verdict::Passed { entry, .. } => {
                of_lane["found"] = json!(entry);
                ("held", None)
            }
            Verdict::Caught { .. } => ("caught", None),
            Verdict::Skipped { reason } => ("skipped", Some(reason.clone())),
            Verdict::Failed(finding) => ("failed", Some(headline(finding))),
        };
        of_lane["verdict"] = json!(verdict);
        of_lane["why"] = why.map_or(Value::Null, Value::String);
    }
    let summary = judged.summary;
    value["summary"] = json!({
        "has_held": summary.has_passed(record.choice()),
        "held": summary.passed,
        "failed": summary.failed,
        "skipped": summary.skipped,
        "caught": summary.caught,
        "not_compared": summary.not_compared,
    });
    Masked::json(&value, &KEYS_FOR_MERGE)
}

/// A merge needs these values as they are. `text` is a transcript, which its tally has masked.
const KEYS_FOR_MERGE: [&str; 13] = [
    "format",
    "name",
    "seed",
    "digest",
    "text",
    "locked",
    "missing",
    "skips",
    "expectation",
    "outcome",
    "verdict",
    "cause",
    "factors",
];
