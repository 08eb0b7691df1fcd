//! Redis with an append-only file, which a forked child rewrites after every few commands.

use samestep_sim::SimContext;
use samestep_test_support::{Missing, require};

use crate::client::exchange;
use crate::counter;
use crate::scenario::{Scenario, after_script, assert_reproducible};

/// A crash can leave zeros in place of an unsynced append. Redis then refuses to start, and asks for this command.
const REPAIR: &str =
    r#"echo y | "${0%server}check-aof" --fix appendonlydir/appendonly.aof.manifest >/dev/null"#;

fn redis(appendfsync: &'static str) -> Result<Scenario, Missing> {
    let path = programs_servers::find("redis-server")?;
    let scenario = Scenario::new(move |test, runner| {
        let path = path.clone();
        runner.servers(test, "redis", 1, move |_| {
            after_script(REPAIR, &path)
                .args(["--protected-mode", "no", "--appendonly", "yes", "--appendfsync", appendfsync])
                .args(["--auto-aof-rewrite-min-size", "200", "--auto-aof-rewrite-percentage", "100"])
        });
        counter::add_clients(test, increment);
    });
    Ok(scenario.expect_lines(1, "Background AOF rewrite finished successfully"))
}

async fn increment(node: &SimContext) -> Option<u64> {
    let parse =
        |reply: &[u8]| str::from_utf8(reply).ok()?.strip_prefix(':')?.strip_suffix("\r\n")?.parse().ok();
    exchange(node, "redis:6379", "INCR count\r\n", parse).await
}

#[test]
fn appendfsync_always_keeps_confirmed_writes() {
    require!(redis("always")).assert_passes();
}

#[test]
fn appendfsync_everysec_loses_confirmed_writes() {
    require!(redis("everysec")).assert_finds(counter::LOSS);
}

#[test]
fn a_seed_is_reproducible() {
    assert_reproducible(|| redis("always"));
}
