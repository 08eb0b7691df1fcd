//! NATS JetStream, with one stream that all members replicate. Each value of the set is the subject of a message.

use std::collections::BTreeSet;

use samestep_guest::Program;
use samestep_provider_traits::RandomProvider;
use samestep_sim::{SimContext, Test};
use serde_json::{Value, json};

use super::connection::Connection;
use super::set::{SetClient, add_workload};
use super::{add_servers, executable, file};
use crate::Fallible;
use crate::run::Run;

pub(crate) fn define(test: &mut Test, run: Run, release: &str, configuration: &'static str) {
    let path = executable(release, "nats-server");
    add_servers(test, &run, Client::SERVERS, MEMBERS, move |node| {
        let program = Program::executable(&path).copy(file(configuration), "nats.conf");
        let program = program.args(["--config=nats.conf", "--name", node.name()]);
        let routes: Vec<String> = node.servers().map(|peer| format!("nats://{}:6222", peer.ip)).collect();
        program.args(["--cluster_name=set", "--cluster=nats://0.0.0.0:6222", "--routes", &routes.join(",")])
    });
    add_workload::<Client>(test, run);
}

struct Client {
    connection: Connection,
    /// Prefix of the subjects of replies.
    inbox: String,
    requests: u64,
}

impl SetClient for Client {
    const SERVERS: &str = "nats";

    async fn connect(node: &SimContext, server: &str) -> Fallible<Self> {
        let connection = Connection::open(node, server, 4222).await?;
        let inbox = format!("_INBOX.{:x}", node.random().next_u64());
        let options = json!({ "verbose": false, "headers": true, "no_responders": true });
        connection.write(format!("CONNECT {options}\r\nSUB {inbox}.* 1\r\n")).await?;
        Ok(Self { connection, inbox, requests: 0 })
    }

    async fn create(&mut self) -> Fallible {
        let stream = json!({ "name": "set", "subjects": ["set.*"], "num_replicas": MEMBERS });
        self.request("$JS.API.STREAM.CREATE.set", stream).await?;
        self.read().await.map(drop)
    }

    async fn add(&mut self, value: u64) -> Fallible {
        self.request(&format!("set.{value}"), value.into()).await.map(drop)
    }

    async fn read(&mut self) -> Fallible<BTreeSet<u64>> {
        let info = self.request("$JS.API.STREAM.INFO.set", json!({ "subjects_filter": "set.*" })).await?;
        // Without a leader, a follower can answer from its own state.
        if info["cluster"]["leader"].is_null() {
            return Err("the stream has no leader".into());
        }
        let subjects = info["state"]["subjects"].as_object().into_iter().flatten();
        subjects.map(|(subject, _)| Ok(subject.trim_start_matches("set.").parse()?)).collect()
    }
}

impl Client {
    async fn request(&mut self, subject: &str, request: Value) -> Fallible<Value> {
        self.requests += 1;
        let reply_subject = format!("{}.{}", self.inbox, self.requests);
        let request = request.to_string();
        self.connection
            .write(format!("PUB {subject} {reply_subject} {}\r\n{request}\r\n", request.len()))
            .await?;
        let reply = self.read_message(&reply_subject).await?;
        // A status, such as 503 for no responders, is a header and no JSON.
        match serde_json::from_str::<Value>(&reply) {
            Ok(reply) if reply["error"].is_null() => Ok(reply),
            _ => Err(reply.trim().into()),
        }
    }

    /// Returns the headers and the payload of the next message with this subject.
    async fn read_message(&mut self, wanted: &str) -> Fallible<String> {
        loop {
            let line = self.connection.read_line().await?;
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["MSG" | "HMSG", subject, .., length] => {
                    let message = self.connection.read_text(length.parse()?).await?;
                    if subject == wanted {
                        return Ok(message);
                    }
                }
                ["PING"] => self.connection.write("PONG\r\n").await?,
                ["-ERR", ..] => return Err(line.into()),
                _ => {}
            }
        }
    }
}

const MEMBERS: usize = 3;
