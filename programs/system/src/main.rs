//! Three programs that observe their machine. Each fails if the machine contradicts itself, on Linux and on a node.

#[cfg(test)]
mod tests;

use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{env, fs, process, thread};

use governor::{Quota, RateLimiter};
use notify::event::{EventKind, ModifyKind, RemoveKind, RenameMode};
use notify::{RecursiveMode, Watcher};
use programs_common::Fallible;
use sysinfo::System;

fn main() -> Fallible {
    watch_a_config_file()?;
    limit_a_rate()?;
    describe_the_machine()
}

/// Replaces and removes a file, and waits for the event of each. notify uses inotify.
fn watch_a_config_file() -> Fallible {
    let directory = env::temp_dir().join(format!("watched-{}", process::id()));
    fs::create_dir_all(directory.join("app"))?;
    let (draft, config) = (directory.join("app/draft"), directory.join("app/config"));
    let (sender, events) = mpsc::channel();
    let mut watcher = notify::recommended_watcher(sender)?;
    watcher.watch(&directory, RecursiveMode::Recursive)?;
    let wait_for = |kind, paths: &[_]| -> Fallible {
        loop {
            let event: notify::Event = events.recv_timeout(Duration::from_secs(600))??;
            if event.kind == kind {
                assert_eq!(event.paths, paths);
                return Ok(());
            }
        }
    };
    fs::write(&draft, "workers = 2")?;
    fs::rename(&draft, &config)?;
    wait_for(EventKind::Modify(ModifyKind::Name(RenameMode::Both)), &[draft, config.clone()])?;
    fs::remove_file(&config)?;
    wait_for(EventKind::Remove(RemoveKind::File), &[config])?;
    Ok(fs::remove_dir_all(directory)?)
}

/// Compares a limit of 5 per second with the monotonic clock. governor reads the CPU's time stamp counter.
fn limit_a_rate() -> Fallible {
    let start = Instant::now();
    let limiter = RateLimiter::direct(Quota::per_second(5.try_into()?));
    let mut allowed = 0;
    for _ in 0..8 {
        let burst = (0..20).filter(|_| limiter.check().is_ok()).count();
        assert!(burst >= 2, "the limiter allowed {burst} requests after half a second");
        allowed += u32::try_from(burst)?;
        thread::sleep(Duration::from_millis(500));
    }
    let seconds = start.elapsed().as_secs_f64();
    assert!(f64::from(allowed) <= 5.0 + 5.0 * seconds, "{allowed} requests were allowed in {seconds} s");
    Ok(())
}

/// Compares the answers of sysinfo, which reads `/proc`, with those of the standard library.
fn describe_the_machine() -> Fallible {
    let system = System::new_all()?;
    assert!(system.cpus().len() >= thread::available_parallelism()?.get());
    assert!((1..=system.total_memory()).contains(&system.available_memory()));
    assert_eq!(System::host_name()?, fs::read_to_string("/proc/sys/kernel/hostname")?.trim());
    let own = system.process(sysinfo::get_current_pid()?).ok_or("this process is not listed")?;
    assert_eq!(own.cmd(), env::args_os().collect::<Vec<_>>());
    assert!(own.memory() > 0);
    let (start, uptime) = (Instant::now(), System::uptime()?);
    thread::sleep(Duration::from_secs(3));
    assert!((2..=start.elapsed().as_secs() + 1).contains(&(System::uptime()? - uptime)));
    Ok(())
}
