//! Durable publishes per second. Each publisher waits for its confirmation before it sends the next request.

use std::time::{Duration, Instant};

use samestep_bench_harness::{stats, table, usage};
use tokio::task::JoinSet;

use crate::engine::{Engine, Running};
use crate::{Result, scratch};

#[derive(Clone, Copy)]
struct Figures {
    events_per_second: f64,
    /// CPU time of the server and the publishers.
    cpu_micros_per_event: f64,
}

pub(crate) async fn run(rounds: usize, duration: Duration) -> Result<()> {
    let engines: Vec<_> = Engine::ALL.into_iter().filter(|engine| engine.is_installed()).collect();
    for (publishers, batch) in [(1, 1), (64, 1), (64, 16)] {
        let title = format!("{publishers} publishers, batches of {batch}");
        let mut figures = vec![Vec::new(); engines.len()];
        for round in 0..rounds {
            eprintln!("{title}, round {} of {rounds}", round + 1);
            for at in (0..engines.len()).map(|at| (at + round) % engines.len()) {
                figures[at].push(measure(engines[at], publishers, batch, duration).await?);
            }
        }
        println!();
        table::header([&title, "Events/s", "Range", "To Redis", "CPU µs/event"]);
        let rates = |at: usize| figures[at].iter().map(|round| round.events_per_second);
        let peer = engines.iter().position(|engine| engine.is_peer());
        for (at, engine) in engines.iter().enumerate() {
            table::row([
                engine.name().to_owned(),
                stats::median(rates(at)).map(table::count).unwrap_or_default(),
                table::range(rates(at), table::count).unwrap_or_default(),
                table::fixed(peer.and_then(|peer| stats::median_ratio(rates(at), rates(peer))), 2),
                table::fixed(stats::median(figures[at].iter().map(|round| round.cpu_micros_per_event)), 2),
            ]);
        }
    }
    Ok(())
}

async fn measure(engine: Engine, publishers: usize, batch: usize, duration: Duration) -> Result<Figures> {
    let directory = scratch()?;
    let running = Running::start(engine, directory.path()).await?;
    let mut connections = Vec::new();
    for _ in 0..publishers {
        connections.push(running.connect(batch).await?);
    }
    let cpu_before = usage::tree_cpu_seconds();
    let (start, mut tasks) = (Instant::now(), JoinSet::new());
    for mut connection in connections {
        tasks.spawn(async move {
            let mut count = 0;
            while start.elapsed() < duration {
                connection.publish().await?;
                count += batch;
            }
            Result::Ok(count)
        });
    }
    let count: usize = tasks.join_all().await.into_iter().sum::<Result<_>>()?;
    let figures = Figures {
        events_per_second: count as f64 / start.elapsed().as_secs_f64(),
        cpu_micros_per_event: (usage::tree_cpu_seconds() - cpu_before) * 1e6 / count as f64,
    };
    assert_eq!(running.stored().await?, count as u64, "{} must have each confirmed event", engine.name());
    Ok(figures)
}
