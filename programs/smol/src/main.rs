//! An auction of one lot. A connection carries a bid, and the leading bid in response.
//!
//! A bid is two bytes: the amount and the bidder. An amount of 0 never leads, so it only queries the leading bid.

#[cfg(test)]
mod tests;

use std::io;
use std::sync::Arc;

use programs_common::{Fallible, IDLE_TIMEOUT, Journal};
use smol::io::{AsyncReadExt, AsyncWriteExt};
use smol::lock::Mutex;
use smol::net::{TcpListener, TcpStream};
use smol::{Timer, future};

struct Auction {
    journal: Journal,
    leading: [u8; 2],
}

fn main() -> Fallible {
    let (journal, bids) = Journal::open("bids")?;
    let leading = bids.last().map_or(Ok(0), |bid| bid.parse()).map(u16::to_be_bytes)?;
    let auction = Arc::new(Mutex::new(Auction { journal, leading }));
    smol::block_on(async {
        let listener = TcpListener::bind("0.0.0.0:80").await?;
        loop {
            smol::spawn(take_bid(listener.accept().await?.0, Arc::clone(&auction))).detach();
        }
    })
}

async fn take_bid(mut stream: TcpStream, auction: Arc<Mutex<Auction>>) -> io::Result<()> {
    let mut bid = [0; 2];
    let expire = async {
        Timer::after(IDLE_TIMEOUT).await;
        Err(io::ErrorKind::TimedOut.into())
    };
    future::or(stream.read_exact(&mut bid), expire).await?;
    let mut auction = auction.lock_arc().await;
    let leading = smol::unblock(move || {
        if bid[0] > auction.leading[0] {
            auction.journal.append(&u16::from_be_bytes(bid).to_string());
            auction.leading = bid;
        }
        auction.leading
    });
    stream.write_all(&leading.await).await
}
