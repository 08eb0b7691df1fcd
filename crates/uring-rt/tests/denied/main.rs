//! Machines without a usable io_uring. Each case runs in its own process, which gives up rights and then starts a
//! runtime.

#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "system calls that only a process can make on itself")]
mod filter;

#[cfg(target_os = "linux")]
fn main() {
    linux::main();
}

#[cfg(not(target_os = "linux"))]
fn main() {}

#[cfg(target_os = "linux")]
mod linux {
    use std::panic::{self, AssertUnwindSafe, catch_unwind};
    use std::process::Command;
    use std::thread;
    use std::time::Duration;

    use rustix::process::{Resource, Rlimit, WaitOptions, geteuid, setrlimit, waitpid};
    use rustix::time::{ClockId, clock_gettime};
    use samestep_provider_traits::{
        File, NetworkProvider, OpenOptions, Providers, StorageProvider, TcpListener, TcpStream, TimeProvider,
    };
    use samestep_test_support::{Capability, HANG_TIMEOUT, Missing, kernel, require, size, wait_until};
    use samestep_uring_rt::{
        Driver, DriverChoice, HugePages, Registration, Runtime, RuntimeBuilder, ShardsError, ShutdownError,
        StartError, run_shards,
    };

    use crate::filter;

    const CASES: &[(&str, fn())] = &[
        ("seccomp_eperm", || denied(libc::EPERM)),
        ("seccomp_enosys", || denied(libc::ENOSYS)),
        ("seccomp_threads_by_default", threads_by_default),
        ("seccomp_enter_alone", enter_alone),
        ("new_calls_eperm", || without_new_calls(libc::EPERM)),
        ("new_calls_enosys", || without_new_calls(libc::ENOSYS)),
        ("memlock_zero", memlock_zero),
        ("memlock_some", memlock_some),
        ("memlock_none_for_the_arena", memlock_none_for_the_arena),
        ("memlock_of_many", memlock_of_many),
        ("forked", forked),
    ];

    /// The argument that makes this program a child that only waits.
    const IDLE: &str = "idle-child";
    /// The argument that makes this program start and end several shards.
    const SHARDS: &str = "shards-child";
    /// The usual `RLIMIT_MEMLOCK` of an unprivileged user.
    const MEMLOCK_BYTES: u64 = 8 << 20;

    pub(crate) fn main() {
        let argument = std::env::args().nth(1).unwrap_or_default();
        if argument == IDLE {
            thread::park_timeout(HANG_TIMEOUT);
        } else if argument == SHARDS {
            run_shards(3, &Runtime::builder(), async |_| ()).unwrap();
        } else if let Some(name) = argument.strip_prefix("child-") {
            CASES.iter().find(|(case, _)| *case == name).unwrap().1();
        } else {
            let fails = |name: &&str| {
                let status = this_program().arg(format!("child-{name}")).status().unwrap();
                println!("test {name} ... {}", if status.success() { "ok" } else { "FAILED" });
                !status.success()
            };
            let failed: Vec<&str> = CASES.iter().map(|(name, _)| *name).filter(fails).collect();
            assert!(failed.is_empty(), "these cases failed: {failed:?}");
        }
    }

    fn this_program() -> Command {
        Command::new(std::env::current_exe().unwrap())
    }

    fn denied(errno: i32) {
        filter::deny_io_uring(u16::try_from(errno).unwrap()).unwrap();
        let error = Runtime::builder().driver(DriverChoice::Ring).build().unwrap_err();
        let message = error.to_string();
        assert!(message.contains("threads driver"), "{message}");
        // The sysctl causes `EPERM`, too, and the error names it if it is set.
        let sysctl = std::fs::read_to_string("/proc/sys/kernel/io_uring_disabled");
        if errno == libc::EPERM && sysctl.is_ok_and(|value| value.trim() != "0") {
            assert!(matches!(error, StartError::DisabledBySysctl { .. }), "{error:?}");
        } else {
            assert!(matches!(error, StartError::DeniedBySeccomp { .. }), "{error:?}");
            assert!(message.contains("a seccomp filter denies io_uring"), "{message}");
            assert!(message.contains("--security-opt seccomp="), "{message}");
        }
    }

    fn threads_by_default() {
        filter::deny_io_uring(1).unwrap();
        let warnings = String::from_utf8(this_program().arg(SHARDS).output().unwrap().stderr).unwrap();
        assert!(warnings.starts_with("samestep-uring-rt: running on threads: "), "{warnings}");
        assert_eq!(warnings.lines().count(), 1, "{warnings}");
        let runtime = Runtime::new().unwrap();
        assert_eq!(runtime.info().driver(), Driver::Threads);
        let refusal = Runtime::builder().driver(DriverChoice::Ring).build().unwrap_err().to_string();
        assert_eq!(runtime.info().why_no_ring(), Some(refusal.as_str()));
        check_io(&runtime);
        let chosen = Runtime::builder().driver(DriverChoice::Threads).build().unwrap();
        assert_eq!(chosen.info().why_no_ring(), None);
    }

    fn enter_alone() {
        filter::deny([libc::SYS_io_uring_enter; 3], 1).unwrap();
        let runtime = Runtime::new().unwrap();
        assert_eq!(runtime.info().driver(), Driver::Threads);
        check_io(&runtime);
    }

    /// Older seccomp filters of containers deny the calls that they do not know.
    fn without_new_calls(errno: i32) {
        let errno = u16::try_from(errno).unwrap();
        filter::deny([libc::SYS_pidfd_open, libc::SYS_statx, libc::SYS_copy_file_range], errno).unwrap();
        filter::deny([libc::SYS_fallocate; 3], errno).unwrap();
        let runtime = Runtime::builder().driver(DriverChoice::Threads).build().unwrap();
        let root = tempfile::tempdir().unwrap();
        let world = runtime.providers(root.path(), 1).unwrap();
        runtime.block_on(async {
            let mut child = world.process().spawn(this_program().arg(IDLE)).unwrap();
            child.kill().unwrap();
            assert!(!child.wait().await.unwrap().success());
            let mut orphan = world.process().spawn(this_program().arg(IDLE)).unwrap();
            let path = format!("/proc/{}", orphan.id());
            orphan.kill().unwrap();
            drop(orphan);
            while std::fs::exists(&path).unwrap() {
                assert!(world.time().now() < HANG_TIMEOUT, "the child stays a zombie");
                world.time().sleep(Duration::from_millis(1)).await;
            }

            let file =
                world.storage().open("file".as_ref(), OpenOptions::read_write().create()).await.unwrap();
            file.write_all_at("abc", 0).await.0.unwrap();
            assert_eq!(file.copy_range(1..9, &file, 3).await.unwrap(), 2);
            file.allocate(6).await.unwrap();
            assert_eq!(&*file.read_range(0..9).await.unwrap(), b"abcbc\0");
            assert_eq!((file.metadata().await.unwrap().len, file.link_count()), (6, Some(1)));
            world.storage().remove("file".as_ref()).await.unwrap();
            assert_eq!(file.link_count(), Some(0));
        });
    }

    /// Sets the limit on locked memory, and gives up the privileges that exempt a process from it.
    fn limit_memlock(bytes: u64) -> Result<(), Missing> {
        kernel::io_uring()?;
        let missing =
            |step: &str, error: std::io::Error| Capability::LockedMemory.missing(format!("{step}: {error}"));
        let limit = Rlimit { current: Some(bytes), maximum: Some(bytes) };
        setrlimit(Resource::Memlock, limit).map_err(|error| missing("setrlimit", error.into()))?;
        if geteuid().is_root() {
            filter::become_nobody().map_err(|error| missing("setuid", error))?;
        }
        Ok(())
    }

    /// Builds a runtime, however long the kernel takes to release the locked memory of closed rings. The builder itself
    /// must wait for 200 ms before it gives up.
    fn build(builder: &RuntimeBuilder) -> Runtime {
        let now = || Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap();
        let mut runtime = None;
        wait_until("locked memory is released", || {
            let start = now();
            match builder.clone().build() {
                Err(StartError::NoLockedMemory { .. }) => {
                    assert!(now() - start >= Duration::from_millis(200));
                }
                built => runtime = Some(built.unwrap()),
            }
            runtime.is_some()
        });
        runtime.unwrap()
    }

    /// Some kernels count rings as locked memory, and others do not.
    fn memlock_zero() {
        require!(limit_memlock(0));
        match Runtime::builder().driver(DriverChoice::Ring).build() {
            Ok(runtime) => check_io(&runtime),
            Err(error) => assert!(error.to_string().contains("RLIMIT_MEMLOCK is 0 bytes"), "{error}"),
        }
    }

    /// An arena that exceeds the limit is halved until it fits. It works, and reports the reason for its size.
    fn memlock_some() {
        const WANTED_BYTES: usize = 64 << 20;
        require!(limit_memlock(MEMLOCK_BYTES));
        let builder = Runtime::builder().dma_arena(WANTED_BYTES, HugePages::None);
        // Other processes of this user count against the limit. An older kernel counts the arena once per ring.
        wait_until("the arena gets at least an eighth of the limit", || {
            let runtime = build(&builder);
            check_io(&runtime);
            let arena = runtime.info().arena();
            assert_eq!((arena.wanted_bytes, arena.memlock_bytes), (WANTED_BYTES, Some(MEMLOCK_BYTES)));
            assert!(arena.to_string().contains("RLIMIT_MEMLOCK is 8192 KiB"), "{arena}");
            if arena.registration == Registration::NoLockedMemory {
                return false;
            }
            assert!(matches!(arena.registration, Registration::Shared | Registration::Each), "{arena}");
            assert!(arena.bytes.is_power_of_two() && arena.bytes as u64 <= MEMLOCK_BYTES, "{arena}");
            arena.bytes as u64 >= MEMLOCK_BYTES / 8
        });
    }

    /// If not even the smallest arena fits the limit, the arena has its full size and is not registered.
    fn memlock_none_for_the_arena() {
        require!(limit_memlock(MEMLOCK_BYTES));
        let runtime = build(&Runtime::builder());
        // The rings exist by now, and the first buffer creates the arena.
        require!(limit_memlock(32 << 10));
        check_io(&runtime);
        let arena = runtime.info().arena();
        assert_eq!((arena.registration, arena.memlock_bytes), (Registration::NoLockedMemory, Some(32 << 10)));
        assert_eq!(arena.bytes, arena.wanted_bytes);
    }

    /// With the usual limit of unprivileged users, several shards that want more memory share it, and runtimes can be
    /// created one after the other.
    fn memlock_of_many() {
        require!(limit_memlock(MEMLOCK_BYTES));
        let builder = Runtime::builder().ring_entries(4096);
        wait_until("eight shards start on io_uring", || match run_shards(8, &builder, |_| async {}) {
            Err(ShardsError::Start(StartError::NoLockedMemory { .. })) => false,
            started => started.unwrap().len() == 8,
        });
        for _ in 0..size(30, 100) {
            build(&Runtime::builder().ring_entries(2048));
        }
    }

    /// A forked child has neither rings nor an arena, and gets an error. The runtime of the parent continues.
    fn forked() {
        require!(kernel::io_uring());
        let runtime = build(&Runtime::builder());
        check_io(&runtime);
        let buffer = runtime.alloc_dma(4096);
        let start = buffer.as_ptr().addr();
        assert!(buffer.is_in_arena() && is_mapped(start));
        let mappings = mappings_of_rings();
        assert!(mappings > 0);
        let Some(child) = filter::fork().unwrap() else {
            let checks = AssertUnwindSafe(|| {
                assert!(!is_mapped(start), "the arena is mapped in a process that was forked off");
                assert_eq!(mappings_of_rings(), 0, "rings are mapped in a process that was forked off");
                let runs = AssertUnwindSafe(|| runtime.block_on(async {}));
                // This panic is expected, so it is not printed.
                panic::set_hook(Box::new(|_| {}));
                let unwound = catch_unwind(runs);
                drop(panic::take_hook());
                unwound.unwrap_err();
                drop(buffer);
                assert_eq!(runtime.shutdown(), Err(ShutdownError::Forked));
                // The child can create its own runtime.
                check_io(&build(&Runtime::builder()));
            });
            std::process::exit(i32::from(catch_unwind(checks).is_err()));
        };
        let (_, status) = waitpid(Some(child), WaitOptions::empty()).unwrap().unwrap();
        assert_eq!(status.exit_status(), Some(0), "the process that was forked off failed: {status:?}");
        drop(buffer);
        check_io(&runtime);
    }

    /// Whether this address is mapped.
    fn is_mapped(address: usize) -> bool {
        let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
        maps.lines().any(|line| {
            let (start, end) = line.split_once(' ').unwrap().0.split_once('-').unwrap();
            let number = |text| usize::from_str_radix(text, 16).unwrap();
            (number(start)..number(end)).contains(&address)
        })
    }

    /// The number of mapped rings.
    fn mappings_of_rings() -> usize {
        let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
        maps.lines().filter(|line| line.ends_with("anon_inode:[io_uring]")).count()
    }

    /// Uses a file and a connection.
    fn check_io(runtime: &Runtime) {
        let root = tempfile::tempdir().unwrap();
        let world = runtime.providers(root.path(), 1).unwrap();
        runtime.block_on(async {
            let file = world.storage().open("f".as_ref(), OpenOptions::read_write().create()).await.unwrap();
            let mut buf = runtime.alloc_dma(5);
            buf.copy_from_slice(b"hello");
            file.write_all_and_sync(buf, 0).await.0.unwrap();
            let (outcome, buf) = file.read_exact_at(runtime.alloc_dma(5), 0).await;
            outcome.unwrap();
            let listener = world.network().bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
            let near = world.network().connect(listener.local_addr().unwrap()).await.unwrap();
            let (far, _) = listener.accept().await.unwrap();
            near.write_all(buf).await.0.unwrap();
            let (outcome, buf) = far.read_exact(vec![0; 5]).await;
            outcome.unwrap();
            assert_eq!(buf, b"hello");
        });
    }
}
