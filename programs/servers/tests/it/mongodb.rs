//! MongoDB. A journaled `findAndModify` increments the counter.

use std::time::Duration;

use samestep_provider_traits::TcpStream;
use samestep_sim::{Down, SimContext};
use samestep_test_support::Missing;

use crate::counter::{self, read_exactly};
use crate::scenario::{Scenario, after_script, tests};

/// WiredTiger's recovery may truncate a log file to its header. After a crash in that recovery, it cannot read the file.
const PAD_LOGS: &str = "for log in journal/WiredTigerLog.*; do truncate -cs '>256' $log; done";
const CRASHES_IN_A_ROW: usize = 6;

fn standalone() -> Result<Scenario, Missing> {
    let path = programs_servers::find("mongod")?;
    Ok(Scenario::new(move |test, runner| {
        let path = path.clone();
        runner.servers(test, "server", 1, move |_| {
            let mongod = after_script(PAD_LOGS, &path).args([
                "--dbpath=.",
                "--bind_ip_all",
                "--nounixsocket",
                "--quiet",
            ]);
            mongod.arg("--wiredTigerEngineConfigString=log=(file_max=1MB)").current_dir("/data")
        });
        counter::add_clients_with(test, increment);
        test.inject("crashes during recovery", |faults| async move {
            let mut uptime = Duration::from_secs(1);
            for _ in 0..CRASHES_IN_A_ROW {
                if !faults.sleep(uptime).await {
                    break;
                }
                faults.reboot("server", Down::Crash, Duration::from_millis(10)).await;
                uptime = Duration::from_millis(faults.pick(300));
            }
            Ok(())
        });
    }))
}

tests!(standalone);

/// Sends an `OP_MSG` with one document.
async fn increment(node: SimContext) -> Option<u64> {
    const OP_MSG: u32 = 2013;
    let object = |name, elements: &[Vec<u8>]| element(3, name, &document(elements));
    let text =
        |name, value: &str| element(2, name, &[&length(value.len() + 1), value.as_bytes(), b"\0"].concat());
    let one = |name| element(16, name, &1_u32.to_le_bytes());
    let yes = |name| element(8, name, &[1]);
    let command = document(&[
        text("findAndModify", "counter"),
        object("query", &[one("_id")]),
        object("update", &[object("$inc", &[one("count")])]),
        yes("upsert"),
        yes("new"),
        object("writeConcern", &[yes("j")]),
        text("$db", "test"),
    ]);
    let request =
        [&length(21 + command.len())[..], &[0; 8], &OP_MSG.to_le_bytes(), &[0; 5], &command].concat();
    let stream = node.connect("server:27017").await.ok()?;
    stream.write_all(request).await.0.ok()?;
    let total = u32::from_le_bytes(read_exactly(&stream, 4).await?.try_into().unwrap());
    let reply = read_exactly(&stream, total as usize - 4).await?;
    let after =
        |key: &[u8]| reply.windows(key.len()).position(|part| part == key).map(|at| &reply[at + key.len()..]);
    let count = after(b"\x10count\0").filter(|_| after(b"writeConcernError").is_none())?;
    Some(u32::from_le_bytes(*count.first_chunk()?).into())
}

/// A document of BSON.
fn document(elements: &[Vec<u8>]) -> Vec<u8> {
    let bytes = elements.concat();
    [&length(bytes.len() + 5)[..], &bytes, b"\0"].concat()
}

fn element(kind: u8, name: &str, value: &[u8]) -> Vec<u8> {
    [&[kind], name.as_bytes(), b"\0", value].concat()
}

fn length(bytes: usize) -> [u8; 4] {
    u32::try_from(bytes).unwrap().to_le_bytes()
}
