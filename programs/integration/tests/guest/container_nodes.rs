//! `Test::container_nodes`: the timers, names, processes and dates of containers on Linux.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream, ToSocketAddrs};
use std::os::unix::fs::MetadataExt;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime};
use std::{fs, thread};

use rustix::net;
use samestep_guest::Program;
use samestep_provider_traits::TimeProvider;
use samestep_sim::{
    Chaos, ChaosConfiguration, ConnectFailureMode, Down, FaultFamily, NetworkConfiguration, NetworkFaults,
    Test,
};
use samestep_test_support::{Capability, require};

use crate::verdicts::assert_report;
use crate::{search, shop, sleep_secs, support};

/// The lines that a client prints in each of `seeds` runs.
fn lines(
    seeds: usize,
    client: fn() -> Program,
    define: impl Fn(&mut Test) + Send + Sync,
) -> BTreeSet<String> {
    let lines = Arc::new(Mutex::new(BTreeSet::new()));
    let report = search(seeds).report(|test| {
        // The run that measures the work has no plans of faults.
        let lines = if test.is_baseline() { Arc::default() } else { Arc::clone(&lines) };
        test.client("customer", move |node| {
            let lines = Arc::clone(&lines);
            let program = client().on_line(move |line| _ = lines.lock().unwrap().insert(line.to_owned()));
            async move { Ok(program.run(node.providers()).await?) }
        });
        define(test);
    });
    assert_report(&report, true, &[]);
    std::mem::take(&mut lines.lock().unwrap())
}

fn echo() -> io::Result<()> {
    for stream in TcpListener::bind("0.0.0.0:80")?.incoming() {
        let stream = stream?;
        thread::spawn(move || io::copy(&mut &stream, &mut &stream));
    }
    Ok(())
}

/// The figures are those of Linux 6.1, between two network namespaces.
#[test]
fn tcp_has_the_timers_of_linux() {
    type Client = fn() -> Program;
    fn ask() -> io::Result<()> {
        sleep_secs(1);
        let mut stream = TcpStream::connect("shop:80")?;
        sleep_secs(1);
        let start = Instant::now();
        let result = stream.write_all(b"?").and_then(|()| stream.read_exact(&mut [0]));
        println!("{} {:?}", start.elapsed().as_secs(), result.map_err(|error| error.kind()));
        Ok(())
    }
    fn connect() {
        sleep_secs(2);
        let start = Instant::now();
        let result = TcpStream::connect("shop:80").map(drop);
        println!("{} {:?}", start.elapsed().as_secs(), result.map_err(|error| error.kind()));
    }
    fn connect_briefly() {
        sleep_secs(2);
        let socket = net::socket(net::AddressFamily::INET, net::SocketType::STREAM, None).unwrap();
        net::sockopt::set_tcp_user_timeout(&socket, 2000).unwrap();
        let start = Instant::now();
        let result = net::connect(&socket, &"shop:80".to_socket_addrs().unwrap().next().unwrap());
        println!("{} {:?}", start.elapsed().as_secs(), result.map_err(rustix::io::Errno::kind));
    }
    require!(support());
    let cases: [(Client, u64, u64, &str); 5] = [
        (|| Program::new(connect_briefly), 2000, 2, "Err(TimedOut)"),
        (|| Program::new(ask), 15, 15 + 12, "Ok(())"),
        (|| Program::new(ask), 60, 60 + 47, "Ok(())"),
        (|| Program::new(ask), 2000, 938, "Err(TimedOut)"),
        (|| Program::new(connect), 2000, 133, "Err(TimedOut)"),
    ];
    for (client, partition_seconds, on_linux, outcome) in cases {
        let lines = lines(1, client, |test| {
            test.container_nodes();
            shop(test, |_| Program::new(echo));
            test.chaos(Chaos::none().for_secs(3000));
            test.inject("partition", move |faults| async move {
                faults.sleep(Duration::from_millis(1900)).await;
                faults.partition("shop", "customer");
                faults.sleep(Duration::from_secs(partition_seconds)).await;
                faults.heal_all();
                Ok(())
            });
        });
        let (seconds, found) = lines.first().unwrap().split_once(' ').unwrap();
        let seconds: u64 = seconds.parse().unwrap();
        assert!(
            found == outcome && seconds.abs_diff(on_linux) <= 1 + on_linux / 20,
            "{lines:?}, and not {on_linux}"
        );
    }
}

#[test]
fn no_connect_and_no_write_waits_for_minutes_after_the_faults() {
    fn ask() {
        let start = Instant::now();
        while start.elapsed() < Duration::from_secs(8) {
            let Ok(mut stream) = TcpStream::connect("shop:80") else { continue };
            while start.elapsed() < Duration::from_secs(8) && stream.write_all(&vec![0; 20_000]).is_ok() {
                thread::sleep(Duration::from_millis(100));
            }
        }
    }
    fn drain() -> io::Result<()> {
        for stream in TcpListener::bind("0.0.0.0:80")?.incoming().flatten() {
            thread::spawn(move || io::copy(&mut &stream, &mut io::sink()));
        }
        Ok(())
    }
    require!(support());
    let report = search(8).report(|test| {
        test.container_nodes();
        shop(test, |_| Program::new(drain));
        crate::customer(test, ask);
        let chaos = ChaosConfiguration::disabled()
            .connect_failure_mode(ConnectFailureMode::Probabilistic)
            .connect_failure_probability(0.5);
        let faults = NetworkFaults::default().half_opens_per_second(1.0);
        test.chaos(
            Chaos::none().network(NetworkConfiguration::fast_local().chaos(chaos), faults).for_secs(5),
        );
    });
    assert_report(&report, true, &[]);
    assert!(report.acted(FaultFamily::ConnectHang) > 0 && report.acted(FaultFamily::HalfOpen) > 0);
}

#[test]
fn a_name_has_the_addresses_of_its_running_nodes_in_any_order() {
    fn look_up() {
        for second in [1, 3, 5] {
            sleep_secs(if second == 1 { 1 } else { 2 });
            let found =
                "web:80".to_socket_addrs().map(|all| all.map(|it| it.ip().to_string()).collect::<Vec<_>>());
            println!("{second} {}", found.unwrap_or_default().join(" "));
        }
    }
    require!(support());
    let seen = |has_containers| {
        lines(
            8,
            || Program::new(look_up),
            move |test| {
                let _web = test.node("web", 2, |node| samestep_guest::run(node.providers(), echo));
                test.inject("crashes", |faults| async move {
                    for name in ["web-0", "web-1"] {
                        faults.sleep(Duration::from_secs(2)).await;
                        faults.kill(name, Down::Crash).await;
                    }
                    faults.sleep(Duration::from_secs(2)).await;
                    Ok(())
                });
                if has_containers {
                    test.container_nodes();
                }
            },
        )
    };
    assert_eq!(
        Vec::from_iter(seen(true)),
        ["1 10.0.1.1 10.0.1.2", "1 10.0.1.2 10.0.1.1", "3 10.0.1.2", "5 "]
    );
    assert!(seen(false).iter().all(|line| line.ends_with(" 10.0.1.1 10.0.1.2")));
}

#[test]
fn a_lookup_that_times_out_is_a_temporary_error() {
    fn look_up() {
        (0..40).filter_map(|_| "shop:80".to_socket_addrs().err()).for_each(|error| println!("{error}"));
    }
    require!(support());
    // A function gets its answers directly, and an executable by DNS.
    let clients: [fn() -> Program; 2] = [
        || Program::new(look_up),
        || {
            Program::executable("bash")
                .args(["-c", "for _ in {1..40}; do (: </dev/udp/shop/80) 2>&1; done | grep -i name"])
        },
    ];
    for client in clients {
        let lines = lines(1, client, |test| {
            shop(test, |_| Program::new(echo));
            let chaos = ChaosConfiguration::disabled().lookup_failure_probability(0.5);
            let network = NetworkConfiguration::fast_local().chaos(chaos);
            test.chaos(Chaos::none().network(network, NetworkFaults::default()));
        });
        assert!(
            !lines.is_empty() && lines.iter().all(|line| line.contains("Temporary failure")),
            "{lines:?}"
        );
    }
}

#[test]
fn the_seed_decides_the_order_of_a_directory_and_the_reuse_of_inodes() {
    fn list() -> io::Result<()> {
        fs::create_dir("log")?;
        ["log/0", "log/1", "log/2"].iter().try_for_each(|name| fs::write(name, ""))?;
        let (inode, _open) = (fs::metadata("log/0")?.ino(), fs::File::open("log/1")?);
        ["log/1", "log/0"].iter().try_for_each(fs::remove_file)?;
        ["log/3", "log/4"].iter().try_for_each(|name| fs::write(name, ""))?;
        let inodes = fs::read_dir("log")?
            .map(|entry| Ok(entry?.metadata()?.ino()))
            .collect::<io::Result<BTreeSet<_>>>()?;
        assert!(inodes.len() == 3 && !inodes.contains(&(inode + 1)), "the open file keeps its number");
        println!("reused: {}", inodes.contains(&inode));
        let names: Vec<_> = fs::read_dir("log")?.map(|entry| entry.unwrap().file_name()).collect();
        println!("sorted: {}", names.is_sorted());
        Ok(())
    }
    require!(support());
    let drawn = lines(16, || Program::new(list), Test::container_nodes);
    assert_eq!(Vec::from_iter(drawn), ["reused: false", "reused: true", "sorted: false", "sorted: true"]);
    assert_eq!(Vec::from_iter(lines(4, || Program::new(list), |_| ())), ["reused: false", "sorted: true"]);
}

#[test]
fn the_first_process_has_the_rules_of_process_1() {
    const SCRIPT: &str = r#"
        kill -TERM $$; kill -KILL $$; echo "$$ with the parent $PPID survives its signals"
        trap 'echo a handler runs' USR1; kill -USR1 $$
        orphan=$(sleep 100 >/dev/null & echo $!)
        echo "the orphan has the $(grep PPid /proc/$orphan/status)"
        (echo a line for the first process >/proc/1/fd/1) >/dev/null
        trap 'echo the first process is spared' TERM; sh -c 'kill -TERM -1'; sleep 0.1"#;
    require!(support());
    let expected = BTreeSet::from(
        [
            "1 with the parent 0 survives its signals",
            "a handler runs",
            "the orphan has the PPid:\t1",
            "a line for the first process",
        ]
        .map(str::to_owned),
    );
    assert_eq!(lines(1, || Program::executable("sh").args(["-c", SCRIPT]), Test::container_nodes), expected);

    let in_namespace = |script| {
        Command::new("unshare").args(["--pid", "--fork", "--mount-proc", "sh", "-c", script]).output()
    };
    let is_isolated = in_namespace("test $$ = 1").is_ok_and(|output| output.status.success());
    require!(is_isolated.then_some(()).ok_or_else(|| Capability::Root.missing("`unshare --pid` is refused")));
    let on_linux = String::from_utf8(in_namespace(SCRIPT).unwrap().stdout).unwrap();
    assert_eq!(on_linux.lines().map(str::to_owned).collect::<BTreeSet<_>>(), expected);
}

#[test]
fn a_first_process_without_a_handler_is_killed_after_its_grace_time() {
    require!(support());
    let report = search(1).report(|test| {
        test.container_nodes();
        let _server = test.node("shop", 1, |node| async move {
            let stop = node.shutdown().requested();
            let program = Program::executable("sleep").arg("infinity").stop_when(stop);
            program.grace(Duration::from_secs(3)).run(node.providers()).await?;
            assert_eq!(node.time().now().as_secs(), 1 + 3);
            Ok(())
        });
        crate::customer(test, || sleep_secs(1));
    });
    assert_report(&report, true, &[]);
    assert!(!report.text().contains("warning"), "{}", report.text());
}

#[test]
fn a_search_begins_at_the_next_midnight_and_a_line_keeps_its_date() {
    fn define(test: &mut Test) {
        test.container_nodes();
        crate::customer(test, || Err::<(), _>(format!("began at {}.", seconds())));
    }
    fn seconds() -> u64 {
        SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs()
    }
    require!(support());
    let began = |text: &str| -> u64 {
        text.split_once("began at ").unwrap().1.split_once('.').unwrap().0.parse().unwrap()
    };
    let report = search(1).report(define);
    // Another test of this process may have fixed the date before midnight.
    let time = began(report.text());
    assert!(time % DAY == 0 && (seconds() - 3600..=seconds() + DAY).contains(&time), "{time}");

    let (line, _) = report.replays().next().unwrap();
    let (seed, rest) = line.split_once('@').unwrap();
    let of_2031 = format!("{seed}@20310724{}", &rest[8..]);
    let failure = std::panic::catch_unwind(|| samestep_sim::replay(&of_2031, define)).unwrap_err();
    assert_eq!(began(failure.downcast_ref::<String>().unwrap()), 1_942_617_600);
}

#[test]
fn a_call_that_programs_do_without_gets_a_warning() {
    fn probe() {
        let (flags, resolve) = (rustix::fs::OFlags::RDONLY, rustix::fs::ResolveFlags::empty());
        rustix::fs::openat2(rustix::fs::CWD, ".", flags, rustix::fs::Mode::empty(), resolve).unwrap_err();
    }
    require!(support());
    let report = search(1).report(|test| crate::customer(test, probe));
    assert_report(&report, true, &["refuses openat2"]);
}

const DAY: u64 = 86_400;
