//! `Chaos::without` disables each family, whichever preset or setting has it.

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use samestep_provider_traits::{
    File, NetworkProvider, OpenOptions, StorageProvider, TaskProvider, TcpListener, TcpStream, TimeProvider,
    UdpSocket,
};
use samestep_sim::{
    Attrition, Chaos, ChaosConfiguration, Check, CheckReport, ClockConfiguration, ConnectFailureMode,
    DiskFaultRates, FaultFamily, NetworkConfiguration, NetworkFaults, SimContext, StorageConfiguration, Test,
    mark_progress,
};

type Result = std::result::Result<(), Box<dyn Error>>;

const TICK: Duration = Duration::from_millis(400);

#[test]
fn each_family_of_the_settings_acts_and_can_be_disabled() {
    assert_all_can_be_disabled(&settings(), 6, &[]);
}

/// The runs after the first 32 have further strategies.
#[test]
fn each_family_of_the_presets_acts_and_can_be_disabled() {
    let chaos = Chaos::datacenter().attrition(Attrition::default().crash_and_wipe(1)).for_secs(8);
    let chaos = chaos.with_bad_disks().with_corruption().with_old_disks().with_wrong_clock().with_slow_dns();
    let rare = [
        FaultFamily::BuggifiedDelay,
        FaultFamily::CrashGarbage,
        FaultFamily::MisdirectedWrite,
        FaultFamily::PhantomWrite,
    ];
    assert_all_can_be_disabled(&chaos, 64, &rare);
}

#[test]
fn power_cuts_lose_bytes_and_directory_entries_independently_in_both_disk_models() {
    let [torn, lost] = [FaultFamily::TornWrite, FaultFamily::LostName];
    for has_ext4 in [false, true] {
        for (without, expected) in [(torn, [false, true]), (lost, [true, false])] {
            let report = search(16, |test| {
                if has_ext4 {
                    test.ext4_disks();
                }
                test.chaos(Chaos::datacenter().for_secs(8).without(without));
            });
            assert_eq!([torn, lost].map(|it| report.acted(it) > 0), expected, "{without}, ext4: {has_ext4}");
        }
    }
}

#[test]
fn a_test_without_power_cuts_only_kills_processes() {
    let report = search(16, |test| {
        test.chaos(Chaos::datacenter().for_secs(8));
        test.limit_power_cuts(0);
    });
    let families = [FaultFamily::Crash, FaultFamily::TornWrite, FaultFamily::LostName];
    assert_eq!(families.map(|it| report.acted(it) > 0), [true, false, false]);
}

#[test]
fn a_write_of_one_page_is_torn_only_if_a_power_cut_may_tear_it() {
    let is_torn = |configure: fn(&mut Test, Chaos)| {
        let check = Check::new().seeds(16).check_every(0).shrink_runs_max(0).without_regressions();
        let report = check.without_process().ignore_environment().report(|test| {
            let _server = test.node("server", 1, overwrite_page);
            test.client("user", |node| async move {
                node.sleep(5 * TICK).await;
                Ok(())
            });
            let crashes = Attrition::default().every(TICK / 4..TICK).recovery(TICK / 8..TICK / 4);
            // The program spends nearly all its time inside a write.
            let disk = StorageConfiguration::default().write_latency(TICK / 16..TICK / 8);
            configure(test, Chaos::none().attrition(crashes.graceful(0).pause(0)).storage(disk).for_secs(2));
        });
        assert!(report.is_ok() || report.text().contains("the page is torn"), "{}", report.text());
        !report.is_ok()
    };
    assert!(is_torn(Test::chaos));
    assert!(!is_torn(|test, chaos| test.chaos(chaos.without(FaultFamily::TornWrite))));
    assert!(!is_torn(|test, chaos| {
        test.chaos(chaos);
        test.limit_power_cuts(0);
    }));
}

async fn overwrite_page(node: SimContext) -> Result {
    let file = node.storage().open(Path::new("page"), OpenOptions::read_write().create()).await?;
    let (count, page) = file.read_at(Vec::with_capacity(4096), 0).await;
    if ![0, 4096].contains(&count?) || page.iter().any(|byte| *byte != page[0]) {
        return Err("the page is torn".into());
    }
    for byte in (1..=u8::MAX).cycle() {
        file.write_all_at(vec![byte; 4096], 0).await.0?;
    }
    Ok(())
}

/// Each family but the `rare` ones must act with `chaos`, so that its absence means something.
fn assert_all_can_be_disabled(chaos: &Chaos, seeds: usize, rare: &[FaultFamily]) {
    let all = search(seeds, |test| test.chaos(chaos.clone()));
    let inert: Vec<_> =
        FaultFamily::ALL.into_iter().filter(|it| all.acted(*it) == 0 && !rare.contains(it)).collect();
    assert_eq!(inert, []);
    // Each search disables half of the families. For any two families, one search has only the first, and one only the second.
    let bits = 0..=FaultFamily::ALL.len().ilog2();
    for (bit, value) in bits.flat_map(|bit| [(bit, 0), (bit, 1)]) {
        let disabled: Vec<_> =
            FaultFamily::ALL.into_iter().filter(|it| *it as u32 >> bit & 1 == value).collect();
        let report =
            search(seeds, |test| test.chaos(disabled.iter().copied().fold(chaos.clone(), Chaos::without)));
        let acted: Vec<_> = disabled.iter().filter(|it| report.acted(**it) > 0).collect();
        assert!(acted.is_empty(), "{acted:?} act without {disabled:?}");
    }
}

/// Turns on each setting that injects a fault.
fn settings() -> Chaos {
    let (often, rarely) = (0.1, 0.02);
    let chaos = ChaosConfiguration {
        clog_probability: rarely,
        partition_probability: 0.002,
        bit_flip_probability: often,
        partial_write_probability: often,
        partial_write_max_bytes: 4,
        partial_read_probability: often,
        partial_read_max_bytes: 4,
        random_close_probability: rarely,
        packet_loss_probability: often,
        packet_duplicate_probability: often,
        packet_reorder_probability: often,
        lookup_failure_probability: often,
        clock_drift_enabled: true,
        buggified_delay_enabled: true,
        connect_failure_mode: ConnectFailureMode::Probabilistic,
        connect_failure_probability: often,
        ..ChaosConfiguration::default()
    };
    let arrivals = NetworkFaults {
        partitions_per_second: 0.2,
        clogs_per_second: 1.0,
        cuts_per_second: 1.0,
        swizzles_per_second: 0.2,
        closes_per_second: 1.0,
        half_opens_per_second: 1.0,
        slow_links_per_second: 2.0,
        ..NetworkFaults::default()
    };
    let rates = DiskFaultRates {
        read_errors_per_second: 0.2,
        write_errors_per_second: 0.2,
        sync_failures_per_second: 0.2,
        short_reads_per_second: 0.2,
        short_writes_per_second: 0.2,
        misdirected_reads_per_second: 0.2,
        misdirected_writes_per_second: 0.2,
        phantom_writes_per_second: 0.2,
        bit_rots_per_second: 0.2,
        latent_errors_per_second: 0.2,
        stalls_per_second: 0.2,
        throttles_per_second: 0.2,
        full_disks_per_second: 0.2,
    };
    let mut storage = StorageConfiguration {
        read_fault_probability: often,
        write_fault_probability: often,
        crash_fault_probability: 0.5,
        misdirect_write_probability: often,
        misdirect_read_probability: often,
        phantom_write_probability: often,
        sync_failure_probability: often,
        rates,
        ..StorageConfiguration::default()
    };
    storage.crash.latent_error_probability = often;
    let clocks =
        ClockConfiguration { offset_max: TICK, drift_ppm_max: 100, steps_per_second: 0.5, step_max: TICK };
    let attrition =
        Attrition::default().every(TICK..5 * TICK).recovery(TICK..2 * TICK).crash(3).crash_and_wipe(1);
    let chaos =
        Chaos::none().network(NetworkConfiguration { chaos, ..NetworkConfiguration::default() }, arrivals);
    chaos.storage(storage).clocks(clocks).attrition(attrition).with_wrong_clock().with_slow_dns().for_secs(10)
}

fn search(seeds: usize, configure: impl Fn(&mut Test) + Sync) -> CheckReport {
    let check = Check::new().seeds(seeds).check_every(0).shrink_runs_max(0);
    check.without_regressions().without_process().ignore_environment().report(|test| {
        let _servers = test.node("server", 2, serve);
        test.client("user", |node| async move {
            while node.time().now() < node.chaos_time().unwrap_or_default() {
                node.sleep(TICK).await;
            }
            Ok(())
        });
        configure(test);
    })
}

/// Uses each clock, each kind of socket and the disk, and ignores all errors.
async fn serve(node: SimContext) -> Result {
    let (listener, socket) =
        (node.listen(80).await?, node.network().bind_udp((node.my_ip(), 80).into()).await?);
    let tasks = *node.task();
    drop(node.task().spawn("accept", async move {
        while let Ok((stream, _)) = listener.accept().await {
            drop(
                tasks.spawn(
                    "read",
                    async move { while matches!(stream.read(vec![0; 64]).await.0, Ok(1..)) {} },
                ),
            );
        }
    }));
    let peer = node.servers().find(|it| it.ip != node.my_ip()).ok_or("no peer")?.clone();
    for turn in (0..=u8::MAX).cycle() {
        let _ = (node.time().now(), node.time().wall_clock(), node.time().timer());
        let (caller, target) = (node.clone(), format!("{}:80", peer.name));
        drop(node.task().spawn("call", async move {
            let Ok(stream) = caller.connect(&target).await else { return };
            let _ = stream.write_all(vec![turn; 40]).await;
            caller.sleep(TICK).await;
        }));
        for _ in 0..3 {
            let _ = socket.send_to(vec![turn], (peer.ip, 80).into()).await;
        }
        if store(&node, turn).await.is_ok() {
            mark_progress("store");
        }
        node.sleep(TICK).await;
    }
    Ok(())
}

async fn store(node: &SimContext, turn: u8) -> Result {
    let open =
        async |name: &str| node.storage().open(Path::new(name), OpenOptions::read_write().create()).await;
    let log = open("log").await?;
    node.storage().sync_dir(Path::new("")).await?;
    log.write_all_and_sync(vec![turn; 1_100], u64::from(turn) * 700).await.0?;
    log.write_all_at(vec![!turn; 1_100], u64::from(turn) * 700 + 1_100).await.0?;
    open(&turn.to_string()).await?;
    log.read_at(vec![0; 2_000], 0).await.0?;
    Ok(())
}
