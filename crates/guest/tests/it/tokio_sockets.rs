//! Tokio with its I/O driver: sockets, signals and timers.

use std::io;
use std::time::Duration;

use samestep_test_support::{require, size};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::runtime::{Builder, Runtime};
use tokio::time::{sleep, timeout};

use crate::node::{lines, support};

fn one_thread() {
    shop(&Builder::new_current_thread().enable_all().build().unwrap());
}

fn four_workers() {
    shop(&Builder::new_multi_thread().worker_threads(4).enable_all().build().unwrap());
}

/// A server, and clients that race for its answers.
fn shop(runtime: &Runtime) {
    runtime.block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = tokio::spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                tokio::spawn(serve(stream));
            }
        });
        let buy = |number: u8| async move {
            let mut stream = TcpStream::connect(address).await?;
            for _ in 0..10 {
                sleep(Duration::from_millis(5)).await;
                stream.write_all(&[number; 100]).await?;
                let mut answer = [0; 100];
                stream.read_exact(&mut answer).await?;
                assert_eq!(answer, [number; 100]);
            }
            print!("{number} ");
            io::Result::Ok(())
        };
        let buyers: Vec<_> = (0..8).map(|number| tokio::spawn(buy(number))).collect();
        for buyer in buyers {
            buyer.await.unwrap().unwrap();
        }
        server.abort();
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        assert!(timeout(Duration::from_secs(9), socket.recv(&mut [0])).await.is_err());
        println!("served");
    });
}

async fn serve(mut stream: TcpStream) {
    let mut buffer = vec![0; 64];
    while let Ok(count @ 1..) = stream.read(&mut buffer).await {
        stream.write_all(&buffer[..count]).await.unwrap();
    }
}

#[test]
fn a_server_on_one_thread() {
    require!(support());
    let first = lines(1, one_thread);
    assert!(first[0].ends_with("served"));
    assert_eq!(lines(1, one_thread), first);
}

#[test]
fn a_server_on_four_workers() {
    require!(support());
    for seed in 0..size(2, 8) {
        let first = lines(seed, four_workers);
        assert_eq!(lines(seed, four_workers), first, "seed {seed}");
    }
}
