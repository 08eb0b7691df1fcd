//! Workloads on real sockets, including failing ones.

use std::cell::RefCell;
use std::future::pending;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use samestep_provider_traits::workload::{Workload, WorkloadContext, WorkloadResult};
use samestep_provider_traits::{
    File, NetworkProvider, OpenOptions, Providers, RandomProvider, StorageProvider, TaskProvider,
    TcpListener, TcpStream, TimeProvider,
};
use samestep_test_support::HANG_TIMEOUT;
use samestep_tokio_providers::{MemberOutcome, MemberReport, Phase, TokioReport, TokioRunner};

/// Echoes received bytes until shutdown is requested.
struct Echo;

impl<P: Providers> Workload<P> for Echo {
    async fn run(&mut self, context: &WorkloadContext<P>) -> WorkloadResult {
        let listener = context.providers().network().bind(context.me().address()).await?;
        let serve = {
            let tasks = context.providers().task().clone();
            async move {
                while let Ok((stream, _)) = listener.accept().await {
                    drop(tasks.spawn("echo", async move {
                        let mut buf = Vec::with_capacity(1024);
                        while let (Ok(1..), received) = stream.read(buf).await {
                            buf = stream.write_all(received).await.1;
                        }
                    }));
                }
            }
        };
        drop(context.providers().task().spawn("serve", serve));
        context.shutdown().requested().await;
        Ok(())
    }
}

/// Expects its own bytes back.
#[derive(Default)]
struct Caller {
    echoed_count: usize,
}

impl<P: Providers> Workload<P> for Caller {
    async fn setup(&mut self, context: &WorkloadContext<P>) -> WorkloadResult {
        let storage = context.providers().storage();
        assert!(storage.list(Path::new("")).await?.is_empty(), "another member's files are seen");
        let file = storage.open(Path::new("mine"), OpenOptions::read_write().create_new()).await?;
        file.write_all_at(context.me().name().to_owned().into_bytes(), 0).await.0?;
        Ok(file.close().await?)
    }

    async fn run(&mut self, context: &WorkloadContext<P>) -> WorkloadResult {
        let server = context.topology().servers().next().ok_or("no server")?;
        let time = context.providers().time();
        let stream = loop {
            match context.providers().network().connect(server.address()).await {
                Ok(stream) => break stream,
                // Servers and clients start at the same time.
                Err(_) => time.sleep(Duration::from_millis(1)).await,
            }
        };
        for _ in 0..20 {
            let mut sent = vec![0; 100];
            context.providers().random().fill_bytes(&mut sent);
            let (outcome, sent) = stream.write_all(sent).await;
            outcome?;
            let (outcome, received) = stream.read_exact(vec![0; 100]).await;
            outcome?;
            assert_eq!(sent, received);
            self.echoed_count += 1;
        }
        Ok(())
    }

    async fn check(&mut self, context: &WorkloadContext<P>) -> WorkloadResult {
        assert_eq!(self.echoed_count, 20);
        let file = context.providers().storage().open(Path::new("mine"), OpenOptions::read_only()).await?;
        let (outcome, name) = file.read_exact_at(vec![0; context.me().name().len()], 0).await;
        outcome?;
        assert_eq!(name, context.me().name().as_bytes());
        Ok(())
    }
}

/// Ends in the given way.
enum Faulty {
    Fails(Phase),
    Panics(Phase),
    RunsForever(Phase),
    Ends,
}

impl Faulty {
    async fn enter(&self, current: Phase) -> WorkloadResult {
        match self {
            Self::Fails(phase) if *phase == current => Err(std::io::Error::other(std::fmt::Error).into()),
            Self::Panics(phase) if *phase == current => panic!("as it was made to"),
            Self::RunsForever(phase) if *phase == current => pending().await,
            _ => Ok(()),
        }
    }
}

impl<P: Providers> Workload<P> for Faulty {
    async fn setup(&mut self, _: &WorkloadContext<P>) -> WorkloadResult {
        self.enter(Phase::Setup).await
    }

    async fn run(&mut self, _: &WorkloadContext<P>) -> WorkloadResult {
        self.enter(Phase::Run).await
    }

    async fn check(&mut self, _: &WorkloadContext<P>) -> WorkloadResult {
        self.enter(Phase::Check).await
    }
}

/// Ignores the shutdown request, and records when it is checked.
struct IgnoresShutdown(Rc<RefCell<Vec<String>>>);

impl<P: Providers> Workload<P> for IgnoresShutdown {
    async fn run(&mut self, _: &WorkloadContext<P>) -> WorkloadResult {
        pending().await
    }

    async fn check(&mut self, context: &WorkloadContext<P>) -> WorkloadResult {
        self.0.borrow_mut().push(context.me().name().to_owned());
        Ok(())
    }
}

/// Runs in a new root directory, with limits long enough for a busy machine.
fn run(build: impl FnOnce(TokioRunner) -> TokioRunner) -> TokioReport {
    let root = tempfile::tempdir().unwrap();
    let report =
        build(TokioRunner::new(root.path(), 7).grace(HANG_TIMEOUT).time_limit(HANG_TIMEOUT)).run().unwrap();
    println!("{report}");
    report
}

fn outcome(report: &TokioReport, name: &str) -> MemberOutcome {
    report.member(name).unwrap().outcome().clone()
}

#[test]
fn three_clients_are_echoed() {
    let report = run(|runner| runner.servers(1, |_| Echo).clients(3, |_| Caller::default()));
    assert!(report.is_ok(), "{report}");
    let names: Vec<_> = report.members().iter().map(MemberReport::name).collect();
    assert_eq!(names, ["server-0", "client-0", "client-1", "client-2"]);
    assert!(report.members().iter().all(|member| *member.outcome() == MemberOutcome::Ended));
    assert!(report.members().iter().all(|member| Duration::ZERO < member.elapsed()));
    assert!(report.members().iter().all(|member| member.elapsed() <= report.elapsed()));
}

#[test]
fn a_failing_client_is_reported_with_the_cause() {
    let report = run(|runner| {
        runner
            .servers(1, |_| Echo)
            .clients(1, |_| Caller::default())
            .clients(1, |_| Faulty::Fails(Phase::Run))
    });
    assert!(!report.is_ok());
    let MemberOutcome::Failed { phase: Phase::Run, message } = outcome(&report, "client-1") else {
        panic!("{report}")
    };
    assert!(message.contains("formatting"), "{message}");
    assert_eq!(outcome(&report, "client-0"), MemberOutcome::Ended);
    assert_eq!(outcome(&report, "server-0"), MemberOutcome::Ended);
}

#[test]
fn a_panicking_server_is_reported() {
    let report = run(|runner| runner.servers(1, |_| Faulty::Panics(Phase::Run)).clients(1, |_| Faulty::Ends));
    let message = "as it was made to".to_owned();
    assert_eq!(outcome(&report, "server-0"), MemberOutcome::Panicked { phase: Phase::Run, message });
    assert_eq!(outcome(&report, "client-0"), MemberOutcome::Ended);
    assert!(!report.is_ok());
    assert!(report.to_string().contains("server-0: panicked in run: as it was made to"), "{report}");
}

#[test]
fn a_server_that_ignores_the_signal_is_stopped_and_checked() {
    let checked = Rc::new(RefCell::new(Vec::new()));
    let report = run(|runner| {
        let runner = runner.servers(2, |_| IgnoresShutdown(Rc::clone(&checked))).clients(1, |_| Faulty::Ends);
        runner.grace(Duration::from_millis(20))
    });
    assert_eq!(outcome(&report, "server-1"), MemberOutcome::Stopped);
    assert!(report.is_ok(), "a server may run without end");
    assert_eq!(*checked.borrow(), ["server-0", "server-1"]);
}

/// Ends at once. Its check takes a moment.
struct ChecksSlowly;

impl<P: Providers> Workload<P> for ChecksSlowly {
    async fn run(&mut self, _: &WorkloadContext<P>) -> WorkloadResult {
        Ok(())
    }

    async fn check(&mut self, context: &WorkloadContext<P>) -> WorkloadResult {
        context.providers().time().sleep(Duration::from_millis(1)).await;
        Ok(())
    }
}

/// Pauses tokio's clock in its setup. The clock then jumps to the next timer whenever all tasks wait.
struct PausesClock;

impl<P: Providers> Workload<P> for PausesClock {
    async fn setup(&mut self, _: &WorkloadContext<P>) -> WorkloadResult {
        tokio::time::pause();
        Ok(())
    }

    async fn run(&mut self, _: &WorkloadContext<P>) -> WorkloadResult {
        Ok(())
    }
}

#[test]
fn a_server_that_ignores_the_signal_leaves_time_for_the_checks() {
    let report = run(|runner| {
        let runner = runner.servers(1, |_| PausesClock).servers(1, |_| IgnoresShutdown(Rc::default()));
        runner.clients(1, |_| ChecksSlowly).grace(2 * HANG_TIMEOUT)
    });
    assert_eq!(outcome(&report, "server-1"), MemberOutcome::Stopped);
    assert_eq!(outcome(&report, "client-0"), MemberOutcome::Ended);
}

#[test]
fn timed_out_client_is_stopped() {
    let limit = Duration::from_secs(3600);
    for phase in [Phase::Setup, Phase::Run, Phase::Check] {
        let report = run(|runner| {
            let runner = runner.servers(1, |_| PausesClock).servers(1, |_| Echo);
            runner.clients(1, move |_| Faulty::RunsForever(phase)).time_limit(limit)
        });
        assert!((limit..2 * limit).contains(&report.elapsed()), "{report}");
        assert_eq!(outcome(&report, "client-0"), MemberOutcome::TimedOut { phase });
        assert!(!report.is_ok());
    }
}

#[test]
fn no_member_runs_if_one_setup_fails() {
    for odd in [Faulty::Fails, Faulty::Panics] {
        let report = run(|runner| {
            runner.servers(1, |_| Faulty::Panics(Phase::Run)).clients(2, move |_| odd(Phase::Setup))
        });
        assert_eq!(outcome(&report, "server-0"), MemberOutcome::NotRun);
        assert!(!outcome(&report, "client-0").is_ok());
        assert_eq!(outcome(&report, "client-1"), MemberOutcome::NotRun);
    }
}

#[test]
fn a_check_that_fails_is_reported() {
    let report = run(|runner| {
        runner.servers(1, |_| Faulty::Panics(Phase::Check)).clients(1, |_| Faulty::Fails(Phase::Check))
    });
    assert!(matches!(outcome(&report, "server-0"), MemberOutcome::Panicked { phase: Phase::Check, .. }));
    assert!(matches!(outcome(&report, "client-0"), MemberOutcome::Failed { phase: Phase::Check, .. }));
}

/// The same seed and name give the same numbers. Another name gives others.
#[test]
fn members_have_random_streams_of_their_own() {
    struct Draws(Rc<RefCell<Vec<u64>>>);
    impl<P: Providers> Workload<P> for Draws {
        async fn run(&mut self, context: &WorkloadContext<P>) -> WorkloadResult {
            self.0.borrow_mut().push(context.providers().random().next_u64());
            Ok(())
        }
    }
    let drawn = Rc::new(RefCell::new(Vec::new()));
    for _ in 0..2 {
        run(|runner| runner.clients(2, |_| Draws(Rc::clone(&drawn))));
    }
    let drawn = drawn.take();
    assert_eq!(drawn[..2], drawn[2..]);
    assert_ne!(drawn[0], drawn[1]);
}
