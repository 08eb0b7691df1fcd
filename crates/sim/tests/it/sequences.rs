//! Chains of outages, and disks that hang.

use std::cell::{Cell, RefCell};
use std::error::Error;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use samestep_provider_traits::{File, OpenOptions, StorageProvider, TaskProvider, TimeProvider};
use samestep_sim::{Attrition, Chaos, Check, FaultFamily, SimContext, Test};

const TICK: Duration = Duration::from_millis(20);
const DURATION: Duration = Duration::from_secs(20);

/// Runs 48 seeds, each with the state of `define`. Returns the states at their ends.
fn search<T: Default + Clone + Send + 'static>(
    chaos: &Chaos,
    define: fn(&mut Test, Rc<RefCell<T>>),
) -> Vec<T> {
    let all = Arc::new(Mutex::new(Vec::new()));
    let check = Check::new().seeds(48).check_every(0).without_regressions().ignore_environment();
    let report = check.report(|test| {
        let (state, all) = (Rc::<RefCell<T>>::default(), Arc::clone(&all));
        define(test, Rc::clone(&state));
        test.client("user", |node| async move {
            node.sleep(DURATION).await;
            Ok(())
        });
        test.at_end("keeps the state", move |_| {
            all.lock().map(|mut all| all.push(state.borrow().clone())).is_ok()
        });
        test.chaos(chaos.clone().for_duration(DURATION));
    });
    assert!(report.is_ok(), "{}", report.text());
    all.lock().unwrap().clone()
}

/// Servers notice a pause by their clocks, and no other fault delays them.
fn only_pauses(chaos: Chaos) -> Chaos {
    let others = FaultFamily::ALL.into_iter().filter(|family| *family != FaultFamily::Pause);
    others.fold(chaos.attrition(Attrition::default().crash(0).graceful(0)), Chaos::without)
}

/// The pauses of three servers, in the order of their ends.
fn pauses(test: &mut Test, pauses: Rc<RefCell<Vec<(Duration, Duration)>>>) {
    let _servers = test.node("server", 3, move |node| {
        let pauses = Rc::clone(&pauses);
        async move {
            while !node.shutdown().is_requested() {
                let before = node.time().now();
                node.sleep(TICK).await;
                if node.time().now() > before + 2 * TICK {
                    pauses.borrow_mut().push((before + TICK, node.time().now()));
                }
            }
            Ok(())
        }
    });
}

#[test]
fn some_runs_keep_one_server_out_at_all_times() {
    for (chaos, pause_max) in [(Chaos::swarm(), Duration::from_secs(3)), (Chaos::datacenter(), DURATION)] {
        let runs = search(&only_pauses(chaos), pauses);
        let is_chain = |pauses: &&Vec<(Duration, Duration)>| {
            pauses.len() > 5 && pauses.windows(2).all(|pair| pair[1].0.abs_diff(pair[0].1) <= TICK)
        };
        assert!((2..24).contains(&runs.iter().filter(is_chain).count()), "{runs:?}");
        assert!(runs.iter().flatten().all(|(start, end)| *end - *start <= pause_max + TICK));
    }
}

/// A log on three servers. If its leader is silent for half a second, the first server that notices takes over.
#[derive(Clone, Default)]
struct Log {
    leader: String,
    length: u64,
    appended_at: Duration,
    /// Number of leaders that lost their office during their first write.
    cut_short: usize,
}

async fn replicate(node: SimContext, log: Rc<RefCell<Log>>) -> Result<(), Box<dyn Error>> {
    let file = node.storage().open("log".as_ref(), OpenOptions::read_write().create()).await?;
    let mut length = 0;
    while !node.shutdown().is_requested() {
        let Log { leader, appended_at, length: wanted, .. } = log.borrow().clone();
        let silence = node.time().now().saturating_sub(appended_at);
        let takes_over = leader.is_empty() || silence > 25 * TICK;
        if takes_over {
            let log = &mut *log.borrow_mut();
            (log.leader, log.appended_at) = (node.name().to_owned(), node.time().now());
        }
        if takes_over || (leader == node.name() && silence > 2 * TICK) {
            file.write_all_at(vec![1], length).await.0?;
            let log = &mut *log.borrow_mut();
            if log.leader == node.name() {
                length = wanted + 1;
                (log.length, log.appended_at) = (length, node.time().now());
            } else {
                log.cut_short += usize::from(takes_over);
            }
        } else if length < wanted {
            file.write_all_at(vec![1], length).await.0?;
            length = wanted;
        }
        node.sleep(TICK / 4).await;
    }
    Ok(())
}

/// A pause at a random time would hit one such write in thousands.
#[test]
fn a_chain_stops_new_leaders_in_their_first_write() {
    let runs = search::<Log>(&only_pauses(Chaos::datacenter()), |test, log| {
        let _servers = test.node("server", 3, move |node| replicate(node, Rc::clone(&log)));
    });
    let counts: Vec<usize> = runs.iter().map(|log| log.cut_short).collect();
    assert!(counts.iter().filter(|count| **count > 0).count() >= 3, "{counts:?}");
}

#[test]
fn a_disk_can_hang_while_its_server_runs_on() {
    let longest_sync = |chaos: &Chaos| {
        let runs = search::<Duration>(chaos, |test, longest| {
            let _server = test.node("server", 1, move |node| {
                let (longest, ticks) = (Rc::clone(&longest), Rc::new(Cell::new(0)));
                async move {
                    let file =
                        node.storage().open("log".as_ref(), OpenOptions::read_write().create()).await?;
                    let (clock, counted) = (node.clone(), Rc::clone(&ticks));
                    let _ticker = node.task().spawn("ticks", async move {
                        loop {
                            clock.sleep(TICK).await;
                            counted.set(counted.get() + 1);
                        }
                    });
                    while !node.shutdown().is_requested() {
                        ticks.set(0);
                        file.sync_all().await?;
                        longest.replace_with(|longest| (TICK * ticks.get()).max(*longest));
                        node.sleep(5 * TICK).await;
                    }
                    Ok(())
                }
            });
        });
        runs.into_iter().max().unwrap()
    };
    assert!(longest_sync(&Chaos::datacenter()) > DURATION / 8);
    assert!(longest_sync(&Chaos::datacenter().without(FaultFamily::DiskStall)) < DURATION / 8);
    assert!(longest_sync(&Chaos::swarm()) < DURATION / 8);
}
