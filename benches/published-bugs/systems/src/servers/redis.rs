//! A client of one Redis server.

use std::collections::BTreeSet;

use samestep_sim::SimContext;

use super::connection::Connection;
use super::set::SetClient;
use crate::Fallible;

/// A connection with the protocol RESP2.
pub(super) struct Redis(pub(super) Connection);

impl SetClient for Redis {
    const SERVERS: &str = "redis";

    async fn connect(node: &SimContext, server: &str) -> Fallible<Self> {
        Connection::open(node, server, 6379).await.map(Self)
    }

    async fn create(&mut self) -> Fallible {
        self.read().await.map(drop)
    }

    async fn add(&mut self, value: u64) -> Fallible {
        self.command(&format!("SADD set {value}")).await.map(drop)
    }

    async fn read(&mut self) -> Fallible<BTreeSet<u64>> {
        self.command("SMEMBERS set").await?.iter().map(|member| Ok(member.parse()?)).collect()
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
