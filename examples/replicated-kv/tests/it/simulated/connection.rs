//! A client's connection on the simulator's network.

use std::time::Duration;

use samestep_provider_traits::{NetworkProvider, RandomProvider, TcpStream, TimeProvider};
use samestep_sim::{SimContext, SimTcpStream};
use samestep_workloads::Fallible;

use crate::client::request;

pub(super) struct Connection {
    stream: SimTcpStream,
    input: Vec<u8>,
}

impl Connection {
    pub(super) async fn to(node: &SimContext, server: &str) -> Fallible<Self> {
        Ok(Self { stream: node.network().connect_to(&format!("{server}:6379")).await?, input: Vec::new() })
    }

    pub(super) async fn to_any(node: &SimContext) -> Fallible<Self> {
        Self::to(node, &format!("kv-{}", node.random().random_range(0..4_u64))).await
    }

    pub(super) async fn exchange(&mut self, words: &[&str]) -> Fallible<String> {
        self.stream.write_all(request(words)).await.0?;
        self.reply().await
    }

    /// Returns the last line of the next reply. No value of these tests has a line break.
    pub(super) async fn reply(&mut self) -> Fallible<String> {
        Ok(self.elements().await?.pop().unwrap_or_default())
    }

    /// Returns the elements of an array, or any other reply as one element.
    pub(super) async fn elements(&mut self) -> Fallible<Vec<String>> {
        let (mut elements, mut count) = (Vec::new(), 1);
        while elements.len() < count {
            let line = self.line().await?;
            match line.split_at(1) {
                ("*", len) => count = len.parse()?,
                ("$", len) if len != "-1" => elements.push(self.line().await?),
                _ => elements.push(line),
            }
        }
        Ok(elements)
    }

    async fn line(&mut self) -> Fallible<String> {
        let mut searched = 0;
        loop {
            if let Some(len) = self.input[searched..].iter().position(|byte| *byte == b'\n') {
                let rest = self.input.split_off(searched + len + 1);
                let line = String::from_utf8(std::mem::replace(&mut self.input, rest))?;
                return Ok(line.trim_end_matches(['\r', '\n']).to_owned());
            }
            searched = self.input.len();
            let (count, bytes) = self.stream.read(Vec::with_capacity(256 + searched)).await;
            if count? == 0 {
                return Err("the server has closed the connection".into());
            }
            self.input.extend(bytes);
        }
    }
}

/// Makes a call on any node. Returns `None` if no reply arrives in time.
pub(super) async fn try_call(node: &SimContext, words: &[&str]) -> Option<String> {
    let call = async { Connection::to_any(node).await?.exchange(words).await };
    node.time().timeout(Duration::from_secs(5), call).await.ok()?.ok()
}

/// Repeats a call until its reply is no error.
pub(super) async fn insist(node: &SimContext, words: &[&str]) -> String {
    loop {
        match try_call(node, words).await {
            Some(reply) if !reply.starts_with('-') => return reply,
            _ => node.sleep(Duration::from_millis(50)).await,
        }
    }
}
