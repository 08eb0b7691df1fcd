//! A lease with fencing tokens, over gRPC. `proto/lease.proto` describes the calls.

#[cfg(test)]
mod tests;

#[allow(
    unreachable_pub,
    unused_qualifications,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]
mod proto {
    tonic::include_proto!("lease");
}

use std::time::{Duration, Instant};

use programs_common::{Fallible, IDLE_TIMEOUT, Journal};
use tokio::sync::Mutex;
use tokio::task::block_in_place;
use tonic::transport::Server;
use tonic::{Request, Response, Status};

use crate::proto::leases_server::{Leases, LeasesServer};
use crate::proto::{Released, Token, Worker};

const TERM: Duration = Duration::from_secs(3);

struct Lease {
    journal: Journal,
    token: u64,
    holder: Option<u32>,
    expiry: Instant,
}

impl Lease {
    fn set(&mut self, token: u64, holder: Option<u32>) {
        let record = format!("{token} {}", holder.map_or("free".to_owned(), |id| id.to_string()));
        block_in_place(|| self.journal.append(&record));
        (self.token, self.holder, self.expiry) = (token, holder, Instant::now() + TERM);
    }
}

struct Grantor(Mutex<Lease>);

#[tonic::async_trait]
impl Leases for Grantor {
    async fn acquire(&self, request: Request<Worker>) -> Result<Response<Token>, Status> {
        let worker = Some(request.into_inner().id);
        let mut lease = self.0.lock().await;
        if lease.holder.is_none() || lease.expiry <= Instant::now() {
            let next = lease.token + 1;
            lease.set(next, worker);
        }
        if lease.holder == worker {
            Ok(Response::new(Token { number: lease.token }))
        } else {
            Err(Status::aborted("another worker has the lease"))
        }
    }

    async fn release(&self, request: Request<Token>) -> Result<Response<Released>, Status> {
        let token = request.into_inner().number;
        let mut lease = self.0.lock().await;
        if lease.token == token {
            lease.set(token, None);
        }
        Ok(Response::new(Released {}))
    }
}

#[tokio::main]
async fn main() -> Fallible {
    let (journal, records) = Journal::open("lease")?;
    let (token, holder) = records.last().and_then(|record| record.split_once(' ')).unwrap_or(("0", "free"));
    // The time of the last grant is unknown after a restart, so its holder gets a full term.
    let expiry = Instant::now() + TERM;
    let lease = Lease { journal, token: token.parse()?, holder: holder.parse().ok(), expiry };
    let service = LeasesServer::new(Grantor(Mutex::new(lease)));
    Ok(Server::builder().tcp_keepalive(Some(IDLE_TIMEOUT)).serve("0.0.0.0:80".parse()?, service).await?)
}
