//! The operations of a bank.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{self, DeserializeOwned};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Codec, Format, wrong_outcome};
use crate::checkers::bank::{Bank, BankOperation, BankOutcome};
use crate::jepsen::json::{parse, print};

impl<A> Format for Bank<A> where A: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned {}

impl<A> Codec for Bank<A>
where
    A: Clone + Ord + fmt::Debug + Serialize + DeserializeOwned,
{
    const FUNCTIONS: &[&str] = &["create", "transfer", "read"];

    fn function(operation: &Self::Operation) -> &'static str {
        match operation {
            BankOperation::Create(_) => "create",
            BankOperation::Transfer { .. } => "transfer",
            BankOperation::Read => "read",
        }
    }

    fn parse_operation(f: &str, value: &str) -> Result<Self::Operation, String> {
        match f {
            "create" => parse_balances(value).map(BankOperation::Create),
            "transfer" => {
                let Transfer { from, to, amount } =
                    parse(value, r#"{"from": account, "to": account, "amount": integer}"#)?;
                Ok(BankOperation::Transfer { from, to, amount })
            }
            _ => Ok(BankOperation::Read),
        }
    }

    fn parse_outcome(operation: &Self::Operation, value: &str) -> Result<Self::Outcome, String> {
        match operation {
            BankOperation::Create(_) | BankOperation::Transfer { .. } => Ok(BankOutcome::Changed),
            BankOperation::Read => parse_balances(value).map(BankOutcome::Balances),
        }
    }

    fn print(operation: &Self::Operation, outcome: Option<&Self::Outcome>) -> Result<String, String> {
        match (operation, outcome) {
            (BankOperation::Create(balances), None | Some(BankOutcome::Changed))
            | (BankOperation::Read, Some(BankOutcome::Balances(balances))) => print(&Balances(balances)),
            (BankOperation::Transfer { from, to, amount }, None | Some(BankOutcome::Changed)) => {
                print(&Transfer { from, to, amount: *amount })
            }
            (BankOperation::Read, None) => print(&()),
            _ => wrong_outcome(),
        }
    }

    fn is_same(left: &Self::Operation, right: &Self::Operation) -> bool {
        match (left, right) {
            // The order of an object's fields has no meaning.
            (BankOperation::Create(left), BankOperation::Create(right)) => {
                left.iter().collect::<BTreeSet<_>>() == right.iter().collect()
            }
            _ => left == right,
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Transfer<A> {
    from: A,
    to: A,
    amount: i64,
}

/// Accounts and their balances, printed as a JSON object.
struct Balances<'a, A>(&'a [(A, i64)]);

impl<A: Serialize> Serialize for Balances<'_, A> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(account, balance)| (account, balance)))
    }
}

fn parse_balances<A: DeserializeOwned>(value: &str) -> Result<Vec<(A, i64)>, String> {
    let Fields(fields) = parse(value, r#"{"account": balance, ..}"#)?;
    fields.into_iter().map(|(name, balance)| Ok((parse_account(&name)?, balance))).collect()
}

/// JSON has only strings as the keys of objects, so an integer is in quotes there.
fn parse_account<A: DeserializeOwned>(name: &str) -> Result<A, String> {
    let is_integer = name.parse::<i128>().is_ok_and(|integer| integer.to_string() == name);
    let integer = is_integer.then(|| serde_json::from_str(name).ok()).flatten();
    integer.map_or_else(|| parse(&print(&name)?, "an account"), Ok)
}

/// The fields of an object. Unlike a map, it keeps a duplicated account for the checker to report.
struct Fields(Vec<(String, i64)>);

impl<'de> Deserialize<'de> for Fields {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> de::Visitor<'de> for Fields {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: de::MapAccess<'de>>(mut self, mut map: M) -> Result<Self, M::Error> {
        while let Some(field) = map.next_entry()? {
            self.0.push(field);
        }
        Ok(self)
    }
}
