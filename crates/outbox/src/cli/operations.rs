//! The subcommands that work on a running server.

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::time::Duration;

use http_body_util::BodyExt;
use hyper::Method;
use samestep_emission::backlog::{Token, check_name};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::client::Server;
use super::failure::{Context, Failure};
use super::members::SetMembers;
use super::signals;
use super::text::{cell, print, table, with_progress};
use crate::metrics::TopicMetrics;
use crate::store::backup::PartialFile;

#[derive(clap::Subcommand)]
pub(super) enum Operation {
    /// Wait until the server is ready for calls. This needs no token
    Wait {
        /// Fail after this time
        #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..))]
        timeout: u32,
        #[command(flatten)]
        server: Server,
    },
    /// Show the readiness, the leader and the size of the backlog
    Status(Query),
    /// List the topics, with their numbers of events
    Topics(Query),
    /// List the subscribers, with their lag in events
    Subscribers(Query),
    /// List the producers, with the highest number of each
    Producers(Query),
    /// List the nodes of the cluster, and why this one cannot reach some. The leader also knows the lag of each, in Raft entries
    Members(Query),
    /// Print the oldest pending events of a topic, without subscribing
    Peek {
        /// The topic
        #[arg(value_parser = parse_name)]
        topic: String,
        /// Print at most this many events, and end after about 1 MiB
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..=4096))]
        count: u16,
        /// Start after the event with this token, which --json shows
        #[arg(long, value_name = "TOKEN")]
        after: Option<Token>,
        #[command(flatten)]
        query: Query,
    },
    /// Drop the next events of a subscriber if they are corrupt. It never gets them
    Skip(Subscriber),
    /// Remove a subscriber. If it is the last one of its topic, the pending events are dropped
    Unsubscribe(Subscriber),
    /// Forget the numbers of a producer. If it repeats a call later, that call publishes again
    RetireProducer {
        /// The producer's id
        producer: u64,
        #[command(flatten)]
        server: Server,
    },
    SetMembers(SetMembers),
    /// If the server leads its cluster, make another node the leader
    HandOver(Server),
    /// Write a backup while the server runs, and verify it
    Backup {
        /// The file on this machine. It replaces an earlier backup once it is complete
        file: PathBuf,
        #[command(flatten)]
        server: Server,
    },
}

#[derive(clap::Args)]
pub(super) struct Query {
    /// Print JSON instead of a table
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    server: Server,
}

#[derive(clap::Args)]
pub(super) struct Subscriber {
    /// The topic
    #[arg(long, value_parser = parse_name)]
    topic: String,
    /// The name of the subscriber
    #[arg(long = "subscriber", value_name = "SUBSCRIBER", value_parser = parse_name)]
    name: String,
    #[command(flatten)]
    server: Server,
}

impl Operation {
    pub(super) async fn run(self) -> Result<(), Failure> {
        match self {
            Self::Wait { timeout, server } => wait(&server, timeout).await,
            Self::Status(query) => query.status().await,
            Self::Topics(query) => {
                query.list("/admin/topics", &["topic", "published", "pending", "subscribers"]).await
            }
            Self::Subscribers(query) => {
                query
                    .list("/admin/subscribers", &["topic", "subscriber", "acknowledged", "lag", "connected"])
                    .await
            }
            Self::Producers(query) => query.list("/producers", &["producer", "number"]).await,
            Self::Members(query) => query.members().await,
            Self::Peek { topic, count, after, query } => query.peek(&topic, count, after).await,
            Self::Skip(subscriber) => subscriber.skip().await,
            Self::Unsubscribe(subscriber) => subscriber.remove().await,
            Self::RetireProducer { producer, server } => retire(&server, producer).await,
            Self::SetMembers(change) => change.run().await,
            Self::HandOver(server) => {
                server.call(Method::POST, "/admin/hand-over").await?;
                match &server.call(Method::GET, "/admin/status").await?["leader"] {
                    Value::Null => print("this node does not lead, and knows no leader"),
                    leader => print(format_args!("node {} leads", cell(leader))),
                }
            }
            Self::Backup { file, server } => backup(&server, &file).await,
        }
    }
}

impl Query {
    async fn status(&self) -> Result<(), Failure> {
        let status = self.server.call(Method::GET, "/admin/status").await?;
        let columns = ["node", "ready", "leader", "corrupt", "backlog_bytes", "backlog_bytes_max", "problem"];
        if self.json { print(status) } else { print(table(&columns, &[status])) }
    }

    async fn list(&self, path: &str, columns: &[&str]) -> Result<(), Failure> {
        let rows = self.server.list(path).await?;
        if self.json { print(Value::from(rows)) } else { print(table(columns, &rows)) }
    }

    async fn members(&self) -> Result<(), Failure> {
        let members = self.server.list("/admin/members").await?;
        if self.json {
            return print(Value::from(members));
        }
        if !members.is_empty() {
            print(table(&["id", "address", "role", "lag", "connected", "problem"], &members))?;
        }
        let status = self.server.call(Method::GET, "/admin/status").await?;
        if members.iter().any(|it| it["id"] == status["node"]) {
            return Ok(());
        }
        print(match &status["problem"] {
            Value::Null => "the members are changing; ask again".into(),
            problem => cell(problem),
        })
    }

    async fn peek(&self, topic: &str, count: u16, after: Option<Token>) -> Result<(), Failure> {
        let after = after.map_or_default(|token| format!("&after={token}"));
        let events = self.server.list(&format!("/admin/topics/{topic}/events?count={count}{after}")).await?;
        if self.json {
            return print(Value::from(events));
        }
        if events.is_empty() {
            return print("no events; the command `topics` lists the topics that exist");
        }
        let row = |event: &Value| {
            let encoding = if event["text"].is_null() { "base64" } else { "text" };
            // An escape must differ from a backslash in the payload.
            let payload = event[encoding].as_str().map(|text| text.replace('\\', r"\\"));
            json!({ "seq": event["seq"], "encoding": encoding, "payload": payload })
        };
        print(table(&["seq", "encoding", "payload"], &events.iter().map(row).collect::<Vec<_>>()))
    }
}

impl Subscriber {
    async fn skip(&self) -> Result<(), Failure> {
        let Self { topic, name, server } = self;
        let skipped =
            server.call(Method::POST, &format!("/admin/topics/{topic}/subscribers/{name}/skip")).await?;
        let first = cell(&skipped["first"]);
        match skipped["count"].as_u64().unwrap_or(0) {
            0 => Err(Failure(format!(
                "nothing was skipped, because event {first} is intact or not published yet; {name} must first \
                 acknowledge the events before a corrupt one"
            ))),
            1 => print(format_args!("{name} has skipped event {first} of {topic}")),
            count => {
                print(format_args!("{name} has skipped {count} events of {topic}, from event {first} on"))
            }
        }
    }

    async fn remove(&self) -> Result<(), Failure> {
        let Self { topic, name, server } = self;
        let subscribers = server.list("/admin/subscribers").await?;
        if !subscribers.iter().any(|it| it["topic"] == **topic && it["subscriber"] == **name) {
            return Err(Failure(format!(
                "the topic {topic} has no subscriber {name}; `subscribers` lists them"
            )));
        }
        server.call(Method::DELETE, &format!("/topics/{topic}/subscribers/{name}")).await?;
        print(format_args!("{name} is removed from {topic}"))
    }
}

async fn wait(server: &Server, seconds: u32) -> Result<(), Failure> {
    let problem = RefCell::new(format!("{} does not answer", server.address));
    let poll = async {
        while let Err(Failure(newest)) = server.check_ready().await {
            problem.replace(newest);
            sleep(POLL_INTERVAL).await;
        }
    };
    let waited =
        timeout(Duration::from_secs(seconds.into()), with_progress(poll, || problem.borrow().clone()));
    waited.await.map_err(|_| Failure(format!("not ready after {seconds} s: {}", problem.borrow())))?;
    print("ready")
}

async fn retire(server: &Server, producer: u64) -> Result<(), Failure> {
    if !server.list("/producers").await?.iter().any(|it| it["producer"] == producer) {
        return Err(Failure(format!("the outbox knows no producer {producer}; `producers` lists them")));
    }
    server.call(Method::DELETE, &format!("/producers/{producer}")).await?;
    print(format_args!("producer {producer} is retired"))
}

async fn backup(server: &Server, path: &Path) -> Result<(), Failure> {
    if path == Path::new("-") {
        return Err(Failure(
            "a backup cannot go to standard output, because it is read again: name a file".into(),
        ));
    }
    let stop_signal = signals::stop()?;
    let mut file = PartialFile::create(path)?;
    let size = Cell::new(0);
    let copy = async {
        let mut body = server.in_time(server.send(Method::GET, "/admin/backup", String::new())).await?;
        let problem = "the server has broken off the backup; its log has the cause, such as a corrupt event";
        while let Some(frame) =
            server.in_time(async { body.frame().await.transpose().context(problem) }).await?
        {
            let bytes = frame.into_data().unwrap_or_default();
            file.write(&bytes)?;
            size.set(size.get() + bytes.len() as u64);
        }
        Ok::<_, Failure>(())
    };
    tokio::select! {
        copied = with_progress(copy, || format!("the backup has {} MiB so far", size.get() >> 20)) => copied?,
        () = stop_signal => return Err(Failure("the backup was interrupted, and is removed".into())),
    }
    let topics = TopicMetrics::all(&file.finish()?.backlog);
    let pending: u64 = topics.iter().map(|topic| topic.kept).sum();
    print(format_args!(
        "the backup is verified; bytes: {}, topics: {}, pending events: {pending}",
        size.get(),
        topics.len()
    ))
}

fn parse_name(text: &str) -> Result<String, crate::Refusal> {
    check_name(text).map(|()| text.into())
}

const POLL_INTERVAL: Duration = Duration::from_millis(100);
