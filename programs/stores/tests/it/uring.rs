//! A server whose file has one byte per element of a set. Its node blocks io_uring, so the runtime falls back to threads.
//!
//! A request is a verb and an element, of 9 bytes. The response is the file, after its length.

use std::io::{self, Read, Write};
use std::path::Path;

use programs_common::{IDLE_TIMEOUT, or_exit};
use programs_support::{check_workload, run};
use samestep_guest::Program;
use samestep_provider_traits::{
    File, NetworkProvider, OpenOptions, Providers, StorageProvider, TaskProvider, TcpListener, TcpStream,
    TimeProvider,
};
use samestep_uring_rt::{DriverChoice, Runtime, Shard, run_shards};
use samestep_workloads::oracle::{Answer, Set, SetOperation, SetOutcome};
use samestep_workloads::{Client, Fallible};

fn main() -> Fallible {
    let builder = Runtime::builder().driver(DriverChoice::RingOrThreads);
    Ok(run_shards(1, &builder, serve)?.into_iter().collect::<io::Result<()>>()?)
}

async fn serve(shard: Shard) -> io::Result<()> {
    let world = shard.providers(".", 0)?;
    let file = world.storage().open(Path::new("set"), OpenOptions::read_write().create()).await?;
    world.storage().sync_dir(Path::new("")).await?;
    let listener = world.network().bind_to("0.0.0.0:80").await?;
    loop {
        let (stream, _) = listener.accept().await?;
        drop(world.task().spawn("connection", respond(world.time().clone(), stream, file.clone())));
    }
}

async fn respond(time: impl TimeProvider, stream: impl TcpStream, file: impl File) -> io::Result<()> {
    loop {
        let (read, request) = time.timeout(IDLE_TIMEOUT, stream.read_exact(vec![0; 9])).await?;
        read?;
        if let verb @ (REMOVE | ADD) = request[0] {
            let element = u64::from_be_bytes(or_exit(request[1..].try_into()));
            or_exit(file.write_all_at(vec![verb], element).await.0);
        }
        let len = or_exit(file.metadata().await).len;
        let (read, flags) = file.read_exact_at(vec![0; or_exit(usize::try_from(len))], 0).await;
        or_exit(read);
        // The response also shows the writes of other connections.
        or_exit(file.sync_data().await);
        stream.write_all([&len.to_be_bytes(), &flags[..]].concat()).await.0?;
    }
}

struct Connection(std::net::TcpStream);

impl Client<Set> for Connection {
    fn open(name: &str) -> Fallible<Self> {
        Ok(Self(std::net::TcpStream::connect((name, 80))?))
    }

    fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
        let (verb, element) = match operation {
            SetOperation::Add(element) => (ADD, element),
            SetOperation::Remove(element) => (REMOVE, element),
            SetOperation::Read => (READ, 0),
        };
        self.0.write_all(&[&[verb][..], &element.to_be_bytes()].concat())?;
        let mut len = [0; 8];
        self.0.read_exact(&mut len)?;
        let mut flags = vec![0; u64::from_be_bytes(len).try_into()?];
        self.0.read_exact(&mut flags)?;
        let elements = (0..).zip(flags).filter(|(_, flag)| *flag == ADD).map(|(element, _)| element);
        Ok(Answer::Done(if verb == READ {
            SetOutcome::Elements(elements.collect())
        } else {
            SetOutcome::Changed
        }))
    }
}

#[test]
fn keeps_each_element_across_crashes() {
    check_workload(Set::new(), |test, workload| {
        test.node("server", 1, |node| run(Program::new(main), node.providers()));
        workload.on_servers::<Connection>(test, "server");
    });
}

const REMOVE: u8 = 0;
const ADD: u8 = 1;
const READ: u8 = 2;
