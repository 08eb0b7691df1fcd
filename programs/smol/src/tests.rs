//! Two bidders outbid each other.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;

use programs_support::{PAUSE, RETRY_DELAY, ROUNDS, TIMEOUT, check};
use smol::io::{AsyncReadExt, AsyncWriteExt};
use smol::net::TcpStream;
use smol::{Timer, future};

/// The bidder of each amount that any response reported as leading.
type Leaders = RefCell<BTreeMap<u8, u8>>;

fn bidders() {
    let leaders = Leaders::default();
    smol::block_on(future::zip(outbid(1, &leaders), outbid(2, &leaders)));
    assert!(leaders.borrow().len() > ROUNDS as usize, "each round must raise the price: {leaders:?}");
}

async fn outbid(bidder: u8, leaders: &Leaders) {
    for _ in 0..ROUNDS {
        let price = bid(0, bidder, leaders).await;
        assert!(bid(price + 1, bidder, leaders).await > price, "a higher bid was ignored");
        Timer::after(PAUSE).await;
    }
}

/// Retries until the server responds. Checks the leading bid, and returns its amount.
async fn bid(amount: u8, bidder: u8, leaders: &Leaders) -> u8 {
    let known = leaders.borrow().keys().copied().max().unwrap_or(0);
    loop {
        let expire = async {
            Timer::after(TIMEOUT).await;
            Err(io::ErrorKind::TimedOut.into())
        };
        if let Ok([price, leader]) = future::or(exchange([amount, bidder]), expire).await {
            assert!(price >= known, "the price fell from {known} to {price}");
            assert_eq!(
                *leaders.borrow_mut().entry(price).or_insert(leader),
                leader,
                "{price} has two leaders"
            );
            return price;
        }
        Timer::after(RETRY_DELAY).await;
    }
}

async fn exchange(mut bid: [u8; 2]) -> io::Result<[u8; 2]> {
    let mut stream = TcpStream::connect("server:80").await?;
    stream.write_all(&bid).await?;
    stream.read_exact(&mut bid).await?;
    Ok(bid)
}

#[test]
fn the_price_never_falls_across_crashes() {
    check(crate::main, bidders);
}
