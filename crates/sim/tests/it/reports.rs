//! The report of a failure tells its faults in words, and shows the last output of each member.

use std::error::Error;
use std::future::{Future, pending};
use std::time::Duration;

use samestep_provider_traits::{File, OpenOptions, StorageProvider, TimeProvider};
use samestep_sim::{
    Chaos, Check, Down, FaultContext, Partition, SimContext, StorageConfiguration, Test, buggify,
};

type Outcome = Result<(), Box<dyn Error>>;

const SECOND: Duration = Duration::from_secs(1);

/// The report of three servers and a plan of faults. Each crash loses all unsynced data. A client fails after 100 s.
fn report_of<S, P>(server: fn(SimContext) -> S, plan: fn(FaultContext) -> P) -> String
where
    S: Future<Output = Outcome> + 'static,
    P: Future<Output = Outcome> + 'static,
{
    let mut storage = StorageConfiguration::default();
    storage.crash.clean_probability = 0.0;
    storage.crash.lose_all_probability = 1.0;
    text_of(check().shrink_runs_max(0), |test| {
        let _servers = test.node("db", 3, server);
        test.client("user", |node| async move {
            node.sleep(100 * SECOND).await;
            Err("a confirmed \u{1b}[2J write is lost".into())
        });
        test.chaos(Chaos::none().storage(storage.clone()).for_secs(200));
        test.inject("plan", plan);
    })
}

fn check() -> Check {
    Check::new().seeds(1).check_every(0).without_process().without_regressions().ignore_environment()
}

fn text_of(check: Check, define: impl Fn(&mut Test) + Send + Sync) -> String {
    check.stop_at_first_failure().report(define).text().to_owned()
}

#[track_caller]
fn assert_in_order(text: &str, parts: &[&str]) {
    let mut rest = text;
    for part in parts {
        rest =
            rest.split_once(part).unwrap_or_else(|| panic!("{part:?} is missing or too early in\n{text}")).1;
    }
    assert!(!text.contains('\u{1b}'), "{text}");
}

/// Leaves unsynced bytes in a durable file, and a file without a durable directory entry.
async fn writer(node: SimContext) -> Outcome {
    let create = |name: &str| node.storage().open(name.as_ref(), OpenOptions::read_write().create());
    let file = create("wal").await?;
    node.storage().sync_dir("".as_ref()).await?;
    file.write_all_at(vec![1; 8192], 0).await.0?;
    create("snapshot").await?;
    pending().await
}

#[test]
fn major_faults_are_told_in_order_with_names_and_durations() {
    let text = report_of(writer, |faults| async move {
        faults.sleep(SECOND).await;
        faults.reboot("db-0", Down::Crash, SECOND).await;
        faults.pause("db-1");
        faults.sleep(Duration::from_millis(1030)).await;
        faults.resume("db-1");
        let partition = faults.isolate("db-2");
        faults.sleep(31 * SECOND).await;
        faults.heal(partition);
        for name in ["db-0", "db-1", "db-2"] {
            faults.kill(name, Down::Crash).await;
        }
        faults.sleep(SECOND).await;
        faults.servers().for_each(|name| faults.boot(name));
        faults.sleep(SECOND).await;
        faults.kill("db-1", Down::Graceful).await;
        let nodes = faults.world().nodes();
        faults.world().network().partition(&Partition::OneWay { from: nodes[0], to: nodes[2] });
        Ok(())
    });
    assert_in_order(
        &text,
        &[
            "1.000s  db-0 loses power  [event ",
            "the crash loses the unsynced directory entry of snapshot\n",
            "the crash loses up to 8192 unsynced bytes of wal, in 1 range from offset 0\n",
            "2.000s  db-0 boots again",
            "2.000s  db-1 is paused for 1.03s",
            "3.030s  a partition separates db-2 from db-0, db-1 and user for 31s",
            "34.030s  all 3 servers lose power",
            "on db-2, the crash loses up to 8192",
            "35.030s  all 3 servers boot again",
            "36.030s  db-1 is asked to shut down",
            "38.030s  db-1 is shut down",
            "a partition stops messages from db-0 to db-2 for the rest of the run",
            "failure at 100.000s:\n    user: a confirmed \\u{1b}[2J write is lost",
            "reproduce with: SIM_REPLAY=",
        ],
    );
    assert!(!text.contains("healed"), "{text}");
}

#[test]
fn a_crash_names_the_call_that_it_interrupts() {
    let server = |node: SimContext| async move {
        let file = node.storage().open("wal".as_ref(), OpenOptions::read_write().create()).await?;
        loop {
            file.sync_all().await?;
        }
    };
    let text = report_of(server, |faults| async move {
        faults.sleep(SECOND / 10).await;
        for name in ["db-0", "db-1", "db-2"] {
            faults.kill(name, Down::Crash).await;
            faults.sleep(SECOND / 100).await;
        }
        Ok(())
    });
    assert_in_order(&text, &["db-0 loses power during a sync of wal"]);
}

#[test]
fn a_crash_is_hidden_neither_by_minor_faults_nor_by_many_pauses() {
    let server = |node: SimContext| async move {
        loop {
            node.sleep(SECOND / 10).await;
            node.time().wall_clock();
        }
    };
    let text = report_of(server, |faults| async move {
        let world = faults.world();
        world.drift_clock(world.nodes()[0], 1000);
        drop(world);
        for round in 0..90 {
            faults.pause("db-1");
            faults.sleep(SECOND).await;
            faults.resume("db-1");
            if round == 40 {
                faults.kill("db-2", Down::Crash).await;
            }
        }
        Ok(())
    });
    assert_in_order(
        &text,
        &[
            " 0.000s  db-1 is paused",
            "(35 pauses left out)",
            "41.000s  db-2 loses power",
            "89.000s  db-1 is paused",
            "minor faults:",
            "on db-0, a program reads a wrong clock until 99.9",
        ],
    );
    assert!(text.lines().count() < 60, "{text}");
}

#[test]
fn the_last_output_survives_repeated_lines_and_long_json() {
    let server = |node: SimContext| async move {
        let print = |line: &str| crate::simulator().print_line(line);
        print(&format!(
            r#"{{"a":"{}","error":"no such file","level":"warn","msg":"no wal"}}"#,
            "x".repeat(999)
        ));
        for word in ["one", "two", "three", "four", "five", "six"] {
            print(word);
        }
        for term in 0..50 {
            print(&format!("election at term {term}"));
            print(&format!("vote for 8e9e{term}c5"));
            node.sleep(SECOND).await;
        }
        pending().await
    };
    let text = report_of(server, |faults| async move {
        faults.sleep(60 * SECOND).await;
        faults.kill("db-2", Down::Crash).await;
        Ok(())
    });
    assert_in_order(
        &text,
        &[
            "last output of db-0 (7 of 107 lines):",
            "0.000s  warn no wal error=no such file a=xxx",
            "0.000s  six\n",
            "49.000s  election at term 49  [and 49 like it since 0.000s]",
            "last output of db-2",
            "60.000s  -- goes down --",
        ],
    );
}

#[test]
fn decisions_of_the_program_are_told_in_words() {
    let text = text_of(check().seeds(64), |test| {
        let size = test.pick(3);
        test.client("user", move |_| async move {
            if buggify!("short batch") && size == 2 { Err("the batch is lost".into()) } else { Ok(()) }
        });
        test.chaos(Chaos::none().buggify(1.0, 0.5));
    });
    assert_in_order(
        &text,
        &["faults: none", "2 in call 1", "buggify \"short batch\" at ", "fires in 1 of 1 calls"],
    );
    assert!(!text.contains("  choice "), "{text}");
}
