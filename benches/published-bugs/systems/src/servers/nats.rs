//! NATS JetStream, with one stream that all members replicate. Each value of the set is the subject of a message.

use samestep_guest::Program;
use samestep_provider_traits::RandomProvider;
use samestep_sim::{SimContext, Test};
use samestep_workloads::oracle::{Answer, Set, SetOperation, SetOutcome};
use samestep_workloads::{AsyncClient, Fallible, Workload};
use serde_json::{Value, json};

use super::connection::Connection;
use super::{add_servers, executable, file};
use crate::run::{CHAOS_TIME, Settings};

pub(crate) fn define(test: &mut Test, settings: Settings, release: &str, configuration: &'static str) {
    let path = executable(release, "nats-server");
    add_servers(test, "nats", MEMBERS, move |node| {
        let program = Program::executable(&path).copy(file(configuration), "nats.conf");
        let program = program.args(["--config=nats.conf", "--name", node.name()]);
        let routes: Vec<String> = node.servers().map(|peer| format!("nats://{}:6222", peer.ip)).collect();
        program.args(["--cluster_name=set", "--cluster=nats://0.0.0.0:6222", "--routes", &routes.join(",")])
    });
    Workload::new(Set::new().allow_stale_reads()).on_servers_async::<Client>(test, "nats");
    settings.add_faults(test, CHAOS_TIME);
}

struct Client {
    connection: Connection,
    /// Prefix of the subjects of replies.
    inbox: String,
    requests: u64,
}

impl AsyncClient<Set> for Client {
    async fn open(node: &SimContext, server: &str) -> Fallible<Self> {
        let connection = Connection::open(node, server, 4222).await?;
        let inbox = format!("_INBOX.{:x}", node.random().next_u64());
        let options = json!({ "verbose": false, "headers": true, "no_responders": true });
        connection.write(format!("CONNECT {options}\r\nSUB {inbox}.* 1\r\n")).await?;
        let mut client = Self { connection, inbox, requests: 0 };
        let info = client.request("$JS.API.STREAM.INFO.set", json!({})).await;
        if info.is_err_and(|error| error.to_string().contains("stream not found")) {
            let stream = json!({ "name": "set", "subjects": ["set.*"], "num_replicas": MEMBERS });
            client.request("$JS.API.STREAM.CREATE.set", stream).await?;
        }
        Ok(client)
    }

    async fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
        match operation {
            SetOperation::Add(element) => {
                self.request(&format!("set.{element}"), element.into()).await?;
                Ok(Answer::Done(SetOutcome::Changed))
            }
            SetOperation::Remove(_) => Ok(Answer::Refused),
            SetOperation::Read => Ok(Answer::Done(SetOutcome::Elements(self.read().await?))),
        }
    }
}

impl Client {
    async fn read(&mut self) -> Fallible<Vec<u64>> {
        let info = self.request("$JS.API.STREAM.INFO.set", json!({ "subjects_filter": "set.*" })).await?;
        // Without a leader, a follower can answer from its own state.
        if info["cluster"]["leader"].is_null() {
            return Err("the stream has no leader".into());
        }
        let subjects = info["state"]["subjects"].as_object().into_iter().flatten();
        subjects.map(|(subject, _)| Ok(subject.trim_start_matches("set.").parse()?)).collect()
    }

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
