//! Replay lines that the first releases saved.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use samestep_provider_traits::{
    File, NetworkProvider, OpenOptions, Providers, StorageProvider, TcpListener, TcpStream,
};
use samestep_sim::{Chaos, Check, Test};

fn search(seeds: usize) -> Check {
    Check::new()
        .seeds(seeds)
        .ignore_environment()
        .without_regressions()
        .without_process()
        .shrink_time_max(Duration::MAX)
}

fn failure_of(line: &str, define: impl Fn(&mut Test) + Send + Sync) -> Option<String> {
    let payload = catch_unwind(AssertUnwindSafe(|| samestep_sim::replay(line, define))).err()?;
    Some(*payload.downcast::<String>().unwrap())
}

fn counter(test: &mut Test) {
    let _server = test.node("counter", 1, |node| async move {
        let file = node.storage().open("count".as_ref(), OpenOptions::read_write().create()).await?;
        let (len, acked) = (file.metadata().await?.len, node.state().get("acked").unwrap_or(0_u64));
        assert!(len >= acked, "{len} of {acked} bytes");
        for len in len.. {
            file.write_all_at(vec![1], len).await.0?;
            node.state().publish("acked", len + 1);
            node.sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    });
    test.client("user", |node| async move {
        node.sleep(Duration::from_secs(11)).await;
        Ok(())
    });
    test.chaos(Chaos::swarm().for_secs(10));
}

/// The lines and the messages are those of version 0.1.0.
#[test]
fn lines_with_and_without_decisions_reproduce_their_runs() {
    let saved = [
        ("14788265546707351070@b68d60e6d48f956f:disk.16.0=1,node.0.1=1,setup.17.0=1", "0 of 57 bytes"),
        ("12121683081185280162@b68d60e6d48f956f", "0 of 65 bytes"),
        ("10776835251364212263@b68d60e6d48f956f", "0 of 64 bytes"),
        ("12203338214260155770@b68d60e6d48f956f", "0 of 59 bytes"),
        ("310849897305269201@b68d60e6d48f956f", "0 of 21 bytes"),
    ];
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("saved.txt");
    for (line, message) in saved {
        let failure = failure_of(line, counter).unwrap_or_default();
        assert!(failure.ends_with(message), "{line}: {failure}");
        std::fs::write(&path, line).unwrap();
        let report = search(0).regressions(&path).shrink_runs_max(20).report(counter);
        assert!(report.replays().next().unwrap().1.is_some(), "{}", report.text());
        assert!(!report.text().contains("another test configuration"), "{}", report.text());
    }
}

/// Fails with the results that depend on the version of its line.
fn sockets(test: &mut Test) {
    test.client("user", |node| async move {
        let network = node.network();
        let (_all, one) = (network.bind_to("[::]:80").await?, network.bind_to("127.0.0.1:81").await?);
        let connected = network.connect_to("127.0.0.1:80").await.map(drop).map_err(|error| error.kind());
        let stream = network.connect_to("127.0.0.1:81").await?;
        drop(one.accept().await?);
        loop {
            node.sleep(Duration::from_secs(1)).await;
            if let Err(error) = stream.write("x").await.0 {
                panic!("{connected:?}, {:?}", error.kind());
            }
        }
    });
}

/// The line and its message are those of version 0.1.3.
#[test]
fn only_new_lines_have_the_sockets_of_linux() {
    let failure = failure_of("9010427047878541911@20250101a11d5800:", sockets).unwrap_or_default();
    assert!(failure.ends_with("Err(ConnectionRefused), ConnectionReset"), "{failure}");
    let report = search(1).report(sockets);
    assert!(report.failures().any(|it| it.to_string().contains("Ok(()), BrokenPipe")), "{}", report.text());
}

#[test]
fn saved_decisions_of_a_test_fail_again() {
    rerun(include_str!("../golden/draws.txt"), "three, and above fifteen", draws);
}

#[test]
fn a_saved_branch_fails_again() {
    rerun(include_str!("../golden/branch.txt"), "nine sixes", nine_sixes);
}

#[test]
fn a_saved_fault_at_an_event_fails_again_and_names_a_changed_input() {
    for (digest, has_changed) in [(1, false), (2, true)] {
        let text =
            rerun(include_str!("../golden/event.txt"), "the id is empty", |test| first_boot(test, digest));
        assert_eq!(text.contains("server.bin has changed"), has_changed, "{text}");
    }
}

/// Runs only the lines in `saved`, which must fail with `message`. Returns the report.
fn rerun(saved: &str, message: &str, define: impl Fn(&mut Test) + Send + Sync) -> String {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("saved.txt");
    std::fs::write(&path, saved).unwrap();
    let report = search(0).regressions(&path).shrink_runs_max(0).report(define);
    let text = report.text();
    assert!(report.failures().any(|failure| failure.to_string().contains(message)), "{text}");
    assert!(!text.contains("another test configuration"), "{text}");
    text.to_owned()
}

/// Fails only for two of its own decisions together.
fn draws(test: &mut Test) {
    let first = test.pick(4);
    let second = test.within(10..20);
    test.client("user", move |_| async move {
        if first == 3 && second > 15 { Err("three, and above fifteen".into()) } else { Ok(()) }
    });
    test.inject("by hand", |faults| async move {
        let _unused = faults.pick(3);
        Ok(())
    });
}

/// Fails after a crash between two disk calls of the first boot. The run depends on a file with this `digest`.
fn first_boot(test: &mut Test, digest: u64) {
    let _server = test.node("server", 1, move |node| async move {
        node.providers().note_input("server.bin", digest);
        if let Ok(file) = node.storage().open("id".as_ref(), OpenOptions::read_only()).await {
            return if file.metadata().await?.len == 0 { Err("the id is empty".into()) } else { Ok(()) };
        }
        let file = node.storage().open("id".as_ref(), OpenOptions::read_write().create()).await?;
        Ok(file.write_all_and_sync(vec![7], 0).await.0?)
    });
    test.client("user", |node| async move {
        node.sleep(Duration::from_secs(2)).await;
        Ok(())
    });
    test.chaos(Chaos::swarm().for_secs(1));
}

/// Fails after nine unlikely decisions, which only a branch of another run reaches.
fn nine_sixes(test: &mut Test) {
    test.client("player", |node| async move {
        for throw in 0..9 {
            if node.providers().decide(0, 6) != 5 {
                return Ok(());
            }
            samestep_sim::assert_sometimes_each!("sixes", [throw]);
        }
        Err("nine sixes".into())
    });
}

#[test]
#[expect(deprecated, reason = "these paths are released")]
fn the_helpers_of_the_command_keep_their_paths() {
    use samestep_sim::report::{delay_text, replace_file, with_temporary_file, write_failure};
    let directory = tempfile::tempdir().unwrap();
    write_failure(directory.path(), &[("a".to_owned(), "old".to_owned())]).unwrap();
    let [path, temporary] = with_temporary_file(&directory.path().join("a"));
    assert_eq!(std::fs::read_to_string(&path).unwrap(), "old");
    replace_file(&path, &delay_text(8_000)).unwrap();
    assert_eq!((std::fs::read_to_string(path).unwrap(), temporary.exists()), ("8 ms".to_owned(), false));
}
