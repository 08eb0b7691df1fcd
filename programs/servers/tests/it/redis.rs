//! Redis with an append-only file, which a forked child rewrites after every few commands.

use redis::Commands;
use samestep_test_support::{Missing, require};
use samestep_workloads::oracle::{Answer, Set, SetOperation, SetOutcome};
use samestep_workloads::{Client, Fallible};

use crate::scenario::{Scenario, after_script, assert_reproducible, workload};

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
        workload(Set::new()).on_servers::<Redis>(test, "redis");
    });
    Ok(scenario.expect_lines(1, "Background AOF rewrite finished successfully"))
}

struct Redis(redis::Connection);

impl Client<Set> for Redis {
    fn open(host: &str) -> Fallible<Self> {
        Ok(Self(redis::Client::open((host, 6379))?.get_connection()?))
    }

    fn call(&mut self, operation: SetOperation) -> Fallible<Answer<SetOutcome>> {
        Ok(Answer::Done(match operation {
            SetOperation::Add(element) => self.0.sadd("set", element).map(|()| SetOutcome::Changed)?,
            SetOperation::Remove(element) => self.0.srem("set", element).map(|()| SetOutcome::Changed)?,
            SetOperation::Read => SetOutcome::Elements(self.0.smembers("set")?),
        }))
    }
}

#[test]
fn appendfsync_always_keeps_confirmed_writes() {
    require!(redis("always")).assert_passes();
}

#[test]
fn appendfsync_everysec_loses_confirmed_writes() {
    require!(redis("everysec")).assert_finds("are lost");
}

#[test]
fn a_seed_is_reproducible() {
    assert_reproducible(|| redis("always"));
}
