//! The report of a failure shows its location and the last steps before it.

use std::error::Error;
use std::future::{Future, pending};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use samestep_provider_traits::{
    File, NetworkProvider, OpenOptions, StorageProvider, TaskProvider, TcpListener, TcpStream, UdpSocket,
};
use samestep_sim::{Chaos, Check, Down, SimContext, Test};

type Outcome = Result<(), Box<dyn Error>>;

const SECOND: Duration = Duration::from_secs(1);

/// The report of a check with one seed, which must fail.
#[track_caller]
fn text_of(compare_every: u64, define: impl Fn(&mut Test) + Send + Sync) -> String {
    let check = Check::new().seeds(1).jobs(1).check_every(compare_every).shrink_runs_max(0).without_process();
    let report = check.without_regressions().ignore_environment().report(define);
    assert!(!report.is_ok(), "it passed");
    report.text().to_owned()
}

/// A member that accepts connections and keeps them.
async fn keep(context: SimContext) -> Outcome {
    let listener = context.listen(80).await?;
    let mut streams = Vec::new();
    loop {
        streams.push(listener.accept().await?);
    }
}

/// A request that differs in each run, after 5,000 equal bytes.
fn request() -> Vec<u8> {
    static RUNS: AtomicU64 = AtomicU64::new(100);
    let mut bytes = vec![b'.'; 5_000];
    bytes.extend(format!("request {} \"<b>\"", RUNS.fetch_add(1, Ordering::Relaxed)).into_bytes());
    bytes
}

#[test]
fn a_divergence_in_a_payload_shows_the_differing_bytes() {
    fn assert_reported<R: Future<Output = Outcome> + 'static>(what: &str, client: fn(SimContext) -> R) {
        let text = text_of(1, |test| {
            let _server = test.node("server", 1, keep);
            test.client("client", client);
        });
        let reported: Vec<&str> = text.lines().filter(|line| line.contains(what)).collect();
        assert_eq!(reported.len(), 2, "{text}");
        assert!(
            reported[0].starts_with("  first   bytes ") && reported[1].starts_with("  second  bytes "),
            "{text}"
        );
        assert_ne!(reported[0].split_once(what), reported[1].split_once(what), "{text}");
    }
    assert_reported("..request 1", |context| async move {
        let socket = context.network().bind_udp(format!("{}:0", context.my_ip()).parse()?).await?;
        socket.send_to(request(), format!("{}:53", context.my_ip()).parse()?).await.0?;
        Ok(())
    });
    assert_reported("..request 1", |context| async move {
        context.connect("server:80").await?.write_all(request()).await.0?;
        Ok(())
    });
    assert_reported("..request 1", |context| async move {
        let file = context.storage().open("file".as_ref(), OpenOptions::read_write().create()).await?;
        file.write_all_at(request(), 0).await.0?;
        Ok(())
    });
    assert_reported("snapshot-1", |context| async move {
        let request = request();
        let number = String::from_utf8_lossy(&request[5_008..5_011]).into_owned();
        let path = format!("snapshot-{number}");
        context.storage().open(Path::new(&path), OpenOptions::read_write().create()).await?;
        Ok(())
    });
}

/// Each step names its member, and each wait names the source line.
#[test]
fn the_report_shows_the_last_events_of_the_failed_member_and_its_peer() {
    let text = text_of(0, |test| {
        let _server = test.node("server", 1, keep);
        let _bystander = test.node("bystander", 1, keep);
        test.client("client", |context| async move {
            let stream = context.connect("server:80").await?;
            crate::simulator().print_line(&format!("\u{1b}[31mconnected {}", "x".repeat(1000)));
            stream.write_all(b"hello".to_vec()).await.0?;
            stream.read_exact(vec![0]).await.0?;
            Ok(())
        });
        test.chaos(Chaos::none().for_secs(30));
        test.inject("plan", |faults| async move {
            for _ in 0..30 {
                faults.reboot("bystander", Down::Crash, SECOND / 10).await;
                faults.sleep(SECOND / 10).await;
            }
            faults.kill("server", Down::Crash).await;
            Ok(())
        });
    });
    let line_of = |code: &str| include_str!("explanations.rs").lines().position(|line| line.contains(code));
    let read = line_of("stream.read_exact(vec![0]).await.0?;").unwrap() + 1;
    for expected in [
        "6.000s  only the process of server is killed; the crash keeps".to_owned(),
        "last events on client and server:".to_owned(),
        "  client  sends 5 bytes to server".to_owned(),
        format!(r"s  \u{{1b}}[31mconnected {} .. x", "x".repeat(205)),
        format!("explanations.rs:{read}:"),
    ] {
        assert!(text.contains(&expected), "{expected} is not in {text}");
    }
}

#[test]
fn a_dump_names_the_lines_where_the_test_started_its_tasks() {
    let text = text_of(0, |test| {
        test.liveness_limit(SECOND);
        let _server = test.node("server", 1, |_| pending()); // server
        test.client("client", |context| async move {
            context.task().spawn("child", pending::<()>()).await?; // child
            Ok(())
        });
    });
    for name in ["server", "child"] {
        let code = format!("// {name}");
        let line =
            include_str!("explanations.rs").lines().position(|line| line.ends_with(&code)).unwrap() + 1;
        let reported = text.lines().find(|line| line.contains(&format!("\"{name}\""))).unwrap();
        assert!(reported.contains(&format!("explanations.rs:{line}:")), "line {line} is not in {reported}");
    }
}
