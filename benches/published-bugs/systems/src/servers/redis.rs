//! A client of one Redis server.

use samestep_sim::SimContext;
use samestep_workloads::oracle::{Answer, Set, SetOperation, SetOutcome};
use samestep_workloads::{AsyncClient, Fallible};

use super::connection::Connection;

/// A connection with the protocol RESP2.
pub(super) struct Redis(pub(super) Connection);

impl AsyncClient<Set> for Redis {
    async fn open(node: &SimContext, server: &str) -> Fallible<Self> {
        Connection::open(node, server, 6379).await.map(Self)
    }

    async fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
        let command = match operation {
            SetOperation::Add(element) => format!("SADD set {element}"),
            SetOperation::Remove(element) => format!("SREM set {element}"),
            SetOperation::Read => {
                let members = self.command("SMEMBERS set").await?;
                let elements = members.iter().map(|member| member.parse()).collect::<Result<_, _>>()?;
                return Ok(Answer::Done(SetOutcome::Elements(elements)));
            }
        };
        self.command(&command).await.map(|_| Answer::Done(SetOutcome::Changed))
    }
}

impl Redis {
    /// Sends an inline command. Returns the strings and integers of the reply, with all arrays flattened.
    pub(super) async fn command(&mut self, command: &str) -> Fallible<Vec<String>> {
        self.0.write(format!("{command}\r\n")).await?;
        let mut values = Vec::new();
        let mut elements_left = 1;
        while elements_left > 0 {
            elements_left -= 1;
            let line = self.0.read_line().await?;
            match line.split_at_checked(1) {
                Some(("*" | "$", "-1")) => {}
                Some(("*", count)) => elements_left += count.parse::<usize>()?,
                Some(("$", length)) => values.push(self.0.read_text(length.parse()?).await?),
                Some(("+" | ":", value)) => values.push(value.to_owned()),
                _ => return Err(line.into()),
            }
        }
        Ok(values)
    }
}
