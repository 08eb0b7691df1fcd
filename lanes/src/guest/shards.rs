//! A program on uring-rt's real driver, and so on the io_uring of its node.
//!
//! Its output depends on its argument alone, because each build preempts its threads and workers elsewhere.

use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;
use std::{env, fs};

use samestep_provider_traits::{
    File, NetworkProvider, OpenOptions, Providers, StorageProvider, TcpListener, TcpStream, TimeProvider,
};
use samestep_uring_rt::{Runtime, Shard, UringProviders, run_shards};

/// Each shard sends orders to the next one, which stores them, and syncs all but the last.
pub(super) fn main(count: u16) -> io::Result<()> {
    let print_files = || {
        (0..count).try_for_each(|number| {
            writeln!(
                io::stdout(),
                "shard {number} has {:?}",
                fs::read_to_string(format!("orders-{number}")).unwrap_or_default()
            )
        })
    };
    print_files()?;
    if count == 1 {
        let runtime = Runtime::new().map_err(io::Error::other)?;
        runtime.block_on(trade(runtime.providers(".", 0)?, 0, 0))?;
    } else {
        let program = move |shard: Shard| async move {
            let own = u16::try_from(shard.number()).map_err(io::Error::other)?;
            trade(shard.providers(".", 0)?, own, (own + 1) % count).await
        };
        run_shards(count.into(), &Runtime::builder(), program)
            .map_err(io::Error::other)?
            .into_iter()
            .collect::<io::Result<()>>()?;
    }
    print_files()
}

async fn trade(world: UringProviders, own: u16, next: u16) -> io::Result<()> {
    let seed: u64 = env::args().nth(1).unwrap_or_default().parse().map_err(io::Error::other)?;
    let address = |number| SocketAddr::from((Ipv4Addr::LOCALHOST, 8000 + number));
    let listener = world.network().bind(address(own)).await?;
    let file =
        world.storage().open(Path::new(&format!("orders-{own}")), OpenOptions::read_write().create()).await?;
    world.storage().sync_dir(Path::new("")).await?;
    // By then, the next shard listens.
    world.time().sleep(Duration::from_secs(1)).await;
    let outgoing = world.network().connect(address(next)).await?;
    let (incoming, _) = listener.accept().await?;
    for amount in seed.wrapping_mul(0x9E37_79B9_7F4A_7C15).to_le_bytes() {
        outgoing.write_all(format!("{own}:{amount:03} ").into_bytes()).await.0?;
        let (read, order) = incoming.read_exact(vec![0; 6]).await;
        read?;
        file.sync_data().await?;
        file.write_all_at(order, file.metadata().await?.len).await.0?;
    }
    Ok(())
}
