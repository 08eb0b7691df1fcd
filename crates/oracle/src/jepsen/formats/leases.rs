//! The operations of leases.

use std::fmt;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Codec, Format, wrong_outcome};
use crate::checkers::leases::{LeaseOperation, LeaseOutcome, Leases};
use crate::jepsen::json::{parse, print};

impl<N> Format for Leases<N> where N: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned {}

impl<N> Codec for Leases<N>
where
    N: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned,
{
    const FUNCTIONS: &[&str] = &["acquire", "write"];

    fn function(operation: &Self::Operation) -> &'static str {
        match operation {
            LeaseOperation::Acquire { .. } => "acquire",
            LeaseOperation::Write { .. } => "write",
        }
    }

    fn parse_operation(f: &str, value: &str) -> Result<Self::Operation, String> {
        match f {
            "acquire" => parse(value, r#"{"lease": name} with an optional "holder""#)
                .map(|Acquire { lease, holder, .. }| LeaseOperation::Acquire { lease, holder }),
            _ => parse(value, TOKEN).map(|Token { lease, token }| LeaseOperation::Write { lease, token }),
        }
    }

    fn parse_outcome(operation: &Self::Operation, value: &str) -> Result<Self::Outcome, String> {
        match operation {
            LeaseOperation::Acquire { .. } => {
                parse(value, TOKEN).map(|grant: Token<N>| LeaseOutcome::Granted(grant.token))
            }
            LeaseOperation::Write { .. } => Ok(LeaseOutcome::Written),
        }
    }

    fn print(operation: &Self::Operation, outcome: Option<&Self::Outcome>) -> Result<String, String> {
        match (operation, outcome) {
            (LeaseOperation::Acquire { lease, holder }, None) => {
                print(&Acquire { lease, holder: holder.as_ref(), token: None })
            }
            (LeaseOperation::Acquire { lease, holder }, Some(&LeaseOutcome::Granted(token))) => {
                print(&Acquire { lease, holder: holder.as_ref(), token: Some(token) })
            }
            (LeaseOperation::Write { lease, token }, None | Some(LeaseOutcome::Written)) => {
                print(&Token { lease, token: *token })
            }
            _ => wrong_outcome(),
        }
    }

    fn is_same(left: &Self::Operation, right: &Self::Operation) -> bool {
        left == right
    }
}

const TOKEN: &str = r#"{"lease": name, "token": integer from 0}"#;

#[derive(Serialize, Deserialize)]
struct Acquire<N> {
    lease: N,
    #[serde(skip_serializing_if = "Option::is_none")]
    holder: Option<N>,
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<u64>,
}

#[derive(Serialize, Deserialize)]
struct Token<N> {
    lease: N,
    token: u64,
}
