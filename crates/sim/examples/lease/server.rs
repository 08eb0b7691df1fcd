//! A register that only the holder of a lease may write.
//!
//! A client acquires the lease and receives a token. The server accepts writes with that token until the lease ends.
//! Before it applies and answers a write, it sends the write to a journal on another machine. So no acknowledged write
//! is lost.

use std::cell::RefCell;
use std::error::Error;
use std::io::{self, ErrorKind};
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::{
    File, OpenOptions, StorageProvider, TaskProvider, TcpListener, TcpStream, TimeProvider,
};
use samestep_sim::{Chaos, SimContext, SimFile, SimTcpStream, Test};

type Outcome = Result<(), Box<dyn Error>>;

/// How long a lease lasts, unless it is released.
const LEASE: Duration = Duration::from_millis(800);
/// How long a client waits for an answer.
const TIMEOUT: Duration = Duration::from_secs(2);
const SERVER_PORT: u16 = 80;
const JOURNAL_PORT: u16 = 81;
/// The token and the value of the last write in the journal.
const ENTRY_BYTES: usize = 16;

/// Requests of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Request {
    Acquire,
    Write { token: u64, value: u64 },
    Release { token: u64 },
}

/// Answers of the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    /// You hold the lease. The register has this value.
    Acquired {
        token: u64,
        value: u64,
    },
    Done,
    /// Another client holds the lease, or yours has ended.
    Refused,
}

/// Three numbers: the kind of message, and two fields.
type Message = [u64; 3];

impl Request {
    const fn encode(self) -> Message {
        match self {
            Self::Acquire => [0, 0, 0],
            Self::Write { token, value } => [1, token, value],
            Self::Release { token } => [2, token, 0],
        }
    }

    fn decode(message: Message) -> io::Result<Self> {
        match message {
            [0, ..] => Ok(Self::Acquire),
            [1, token, value] => Ok(Self::Write { token, value }),
            [2, token, _] => Ok(Self::Release { token }),
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }
}

impl Answer {
    const fn encode(self) -> Message {
        match self {
            Self::Acquired { token, value } => [0, token, value],
            Self::Done => [1, 0, 0],
            Self::Refused => [2, 0, 0],
        }
    }

    fn decode(message: Message) -> io::Result<Self> {
        match message {
            [0, token, value] => Ok(Self::Acquired { token, value }),
            [1, ..] => Ok(Self::Done),
            [2, ..] => Ok(Self::Refused),
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }
}

async fn send(stream: &SimTcpStream, message: Message) -> io::Result<()> {
    let bytes: Vec<u8> = message.iter().flat_map(|field| field.to_le_bytes()).collect();
    stream.write_all(bytes).await.0
}

async fn receive(stream: &SimTcpStream) -> io::Result<Message> {
    let (outcome, bytes) = stream.read_exact(vec![0; 24]).await;
    outcome?;
    Ok([0, 8, 16].map(|at| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))))
}

/// The latest lease.
#[derive(Clone, Copy, Debug)]
struct Lease {
    token: u64,
    ends_at: Duration,
}

/// The state of the server. A crash loses it.
#[derive(Debug)]
struct Register {
    lease: Lease,
    value: u64,
}

#[derive(Clone)]
struct Server {
    context: SimContext,
    register: Rc<RefCell<Register>>,
    /// Whether a write is checked again after the wait for the journal.
    is_fixed: bool,
}

impl Server {
    /// Starts with the last write in the journal. After a reboot, waits until the lease of an earlier boot has ended.
    async fn start(context: SimContext, is_fixed: bool) -> io::Result<Self> {
        let [_, token, value] = loop {
            match Self::ask_journal(&context, [0; 3]).await {
                Ok(last) => break last,
                Err(_) => context.sleep(Duration::from_millis(50)).await,
            }
        };
        if context.boot() > 0 {
            context.sleep(LEASE).await;
        }
        // The tokens of each boot are above those of earlier boots.
        let token = token.max(u64::from(context.boot()) << 32);
        let lease = Lease { token, ends_at: Duration::ZERO };
        Ok(Self { context, register: Rc::new(RefCell::new(Register { lease, value })), is_fixed })
    }

    async fn ask_journal(context: &SimContext, message: Message) -> io::Result<Message> {
        let stream = context.connect(&format!("journal:{JOURNAL_PORT}")).await?;
        send(&stream, message).await?;
        receive(&stream).await
    }

    async fn serve(self, stream: SimTcpStream) -> io::Result<()> {
        loop {
            let answer = match Request::decode(receive(&stream).await?)? {
                Request::Acquire => self.acquire(),
                Request::Write { token, value } => self.write(token, value).await?,
                Request::Release { token } => self.release(token),
            };
            send(&stream, answer.encode()).await?;
        }
    }

    fn acquire(&self) -> Answer {
        let now = self.context.time().now();
        let mut register = self.register.borrow_mut();
        if now < register.lease.ends_at {
            return Answer::Refused;
        }
        let token = register.lease.token + 1;
        register.lease = Lease { token, ends_at: now + LEASE };
        Answer::Acquired { token, value: register.value }
    }

    fn release(&self, token: u64) -> Answer {
        if !self.is_held(token) {
            return Answer::Refused;
        }
        self.register.borrow_mut().lease.ends_at = Duration::ZERO;
        Answer::Done
    }

    async fn write(&self, token: u64, value: u64) -> io::Result<Answer> {
        if !self.is_held(token) {
            return Ok(Answer::Refused);
        }
        Self::ask_journal(&self.context, [1, token, value]).await?;
        if self.is_fixed && !self.is_held(token) {
            return Ok(Answer::Refused);
        }
        self.apply(token, value);
        Ok(Answer::Done)
    }

    fn is_held(&self, token: u64) -> bool {
        let lease = self.register.borrow().lease;
        lease.token == token && self.context.time().now() < lease.ends_at
    }

    /// Publishes the leases that wrote, for the test.
    fn apply(&self, token: u64, value: u64) {
        self.register.borrow_mut().value = value;
        let mut writers: Vec<u64> = self.context.state().get("writers").unwrap_or_default();
        writers.push(token);
        self.context.state().publish("writers", writers);
    }
}

async fn run_server(context: SimContext, is_fixed: bool) -> Outcome {
    let listener = context.listen(SERVER_PORT).await?;
    let server = Server::start(context.clone(), is_fixed).await?;
    loop {
        let Ok((stream, _)) = listener.accept().await else { continue };
        let connection = server.clone().serve(stream);
        context.task().spawn("connection", connection);
    }
}

/// Keeps the last write of the latest lease in a file.
async fn run_journal(context: SimContext) -> Outcome {
    let file = context.storage().open("last".as_ref(), OpenOptions::read_write().create()).await?;
    context.storage().sync_dir("".as_ref()).await?;
    let listener = context.listen(JOURNAL_PORT).await?;
    loop {
        let Ok((stream, _)) = listener.accept().await else { continue };
        let file = file.clone();
        context.task().spawn("connection", async move { keep(&file, &stream).await });
    }
}

async fn keep(file: &SimFile, stream: &SimTcpStream) -> io::Result<()> {
    let [is_write, token, value] = receive(stream).await?;
    let [last, last_value] = read_entry(file).await?;
    if is_write == 1 && token >= last {
        let bytes: Vec<u8> = [token, value].iter().flat_map(|field| field.to_le_bytes()).collect();
        file.write_all_at(bytes, 0).await.0?;
        file.sync_data().await?;
    }
    send(stream, [0, last, last_value]).await
}

async fn read_entry(file: &SimFile) -> io::Result<[u64; 2]> {
    if file.metadata().await?.len < ENTRY_BYTES as u64 {
        return Ok([0; 2]);
    }
    let (outcome, bytes) = file.read_exact_at(vec![0; ENTRY_BYTES], 0).await;
    outcome?;
    Ok([0, 8].map(|at| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))))
}

/// Increments the register a few times with each lease.
async fn run_client(context: SimContext) -> Outcome {
    let end = context.time().now() + Duration::from_secs(20);
    while context.time().now() < end {
        // After a lost connection or a late answer, the next session begins with a new lease.
        let _session = context.time().timeout(TIMEOUT, increment(&context)).await;
        context.sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

async fn increment(context: &SimContext) -> io::Result<()> {
    let stream = context.connect(&format!("server:{SERVER_PORT}")).await?;
    let ask = async |request: Request| {
        send(&stream, request.encode()).await?;
        Answer::decode(receive(&stream).await?)
    };
    let Answer::Acquired { token, value } = ask(Request::Acquire).await? else { return Ok(()) };
    for value in value + 1..value + 4 {
        if ask(Request::Write { token, value }).await? != Answer::Done {
            return Ok(());
        }
        context.sleep(Duration::from_millis(50)).await;
    }
    ask(Request::Release { token }).await.map(|_| ())
}

/// Two clients, under all faults of the crash-recovery fault model.
pub(crate) fn define(test: &mut Test, is_fixed: bool) {
    let _server = test.node("server", 1, move |context| run_server(context, is_fixed));
    let _journal = test.node("journal", 1, run_journal);
    test.clients("client", 2, run_client);
    test.always("no lease writes after a later one", |view| {
        let writers: Vec<u64> = view.state().get("writers").unwrap_or_default();
        if writers.is_sorted() { Ok(()) } else { Err(format!("leases wrote in this order: {writers:?}")) }
    });
    test.chaos(Chaos::swarm().for_secs(20));
}
