//! Durable publishes per second. Each publisher waits for its confirmation before it sends the next event.

use std::time::{Duration, Instant};

use samestep_bench_harness::{stats, table};
use tokio::task::JoinSet;

use crate::engine::{Engine, Running};
use crate::{Result, scratch};

pub(crate) async fn run(rounds: usize, duration: Duration) -> Result<()> {
    let engines: Vec<_> = Engine::ALL.into_iter().filter(|engine| engine.is_installed()).collect();
    for publishers in [1, 64] {
        let mut rates = vec![Vec::new(); engines.len()];
        for round in 0..rounds {
            eprintln!("{publishers} publishers, round {} of {rounds}", round + 1);
            for at in (0..engines.len()).map(|at| (at + round) % engines.len()) {
                rates[at].push(measure(engines[at], publishers, duration).await?);
            }
        }
        println!();
        table::header([&format!("{publishers} publishers"), "Events/s", "Range", "To the best peer"]);
        let peers = || engines.iter().zip(&rates).filter(|(engine, _)| engine.is_peer());
        for (engine, own) in engines.iter().zip(&rates) {
            let best = (0..rounds).filter_map(|round| peers().map(|(_, all)| all[round]).reduce(f64::max));
            table::row([
                engine.name().to_owned(),
                stats::median(own.iter().copied()).map(table::count).unwrap_or_default(),
                table::range(own.iter().copied(), table::count).unwrap_or_default(),
                table::fixed(stats::median_ratio(own.iter().copied(), best), 2),
            ]);
        }
    }
    Ok(())
}

async fn measure(engine: Engine, publishers: usize, duration: Duration) -> Result<f64> {
    let directory = scratch()?;
    let running = Running::start(engine, directory.path()).await?;
    let mut connections = Vec::new();
    for _ in 0..publishers {
        connections.push(running.connect().await?);
    }
    let (start, mut tasks) = (Instant::now(), JoinSet::new());
    for mut connection in connections {
        tasks.spawn(async move {
            let mut count = 0_u32;
            while start.elapsed() < duration {
                connection.publish().await?;
                count += 1;
            }
            Result::Ok(count)
        });
    }
    let count: u32 = tasks.join_all().await.into_iter().sum::<Result<_>>()?;
    let rate = f64::from(count) / start.elapsed().as_secs_f64();
    assert_eq!(running.stored().await?, u64::from(count), "{} must have each confirmed event", engine.name());
    Ok(rate)
}
