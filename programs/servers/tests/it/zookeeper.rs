//! Three nodes of ZooKeeper. The numbers of sequential znodes are the counter.

use std::cell::Cell;

use samestep_provider_traits::TcpStream;
use samestep_sim::{DiskImage, SimContext};
use samestep_test_support::Missing;

use crate::counter::{self, read_exactly};
use crate::roots::script;
use crate::scenario::{Scenario, tests};

const JAVA: &str = "java -Xmx64m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dzookeeper.preAllocSize=64 \
                    -Dzookeeper.admin.enableServer=false -Dorg.slf4j.simpleLogger.defaultLogLevel=error \
                    -cp /usr/share/java/zookeeper.jar:/usr/share/java/slf4j-simple.jar org.apache.zookeeper.server";

/// ZooKeeper does not sync the snapshot of its empty database, and cannot start if a crash empties it. So each boot
/// restores that file. It also refuses a new log whose header a crash has lost. Such a log was never synced.
const START: &str = "mkdir -p data/version-2; cp first/version-2/snapshot.0 data/version-2
                     for log in data/version-2/log.*; do grep -qs ^ZKLG $log || rm -f $log; done
                     echo ${0#zookeeper-} >data/myid; sync; exec $JAVA.quorum.QuorumPeerMain zoo.cfg";

fn ensemble() -> Result<Scenario, Missing> {
    let root = programs_servers::find_root("debian")?;
    let own = root.clone();
    let image = DiskImage::prepare_cached(&root.display().to_string(), move |node| {
        let first = script(&own, "$JAVA.ZooKeeperServerMain 2181 first & sleep 3").env("JAVA", JAVA);
        async move { Ok(first.run(node.providers()).await?) }
    });
    Ok(Scenario::new(move |test, runner| {
        let (root, attempts) = (root.clone(), Cell::new(0));
        let program = move |node: &SimContext| script(&root, START).arg(node.name()).env("JAVA", JAVA);
        runner.servers(test, "zookeeper", 3, program).disk(&image);
        counter::add_clients_with(test, move |node| create(node, attempts.replace(attempts.get() + 1) % 3));
    }))
}

tests!(ensemble);

/// Opens a session, and creates a znode. The layouts are those of `zookeeper.jute`.
async fn create(node: SimContext, server: u32) -> Option<u64> {
    const CREATE: u32 = 1;
    const ALL_PERMISSIONS: u32 = 31;
    const PERSISTENT_SEQUENTIAL: u32 = 2;
    let number = |value: u32| value.to_be_bytes().to_vec();
    let sized = |bytes: &[u8]| [&number(bytes.len().try_into().unwrap()), bytes].concat();
    let connect = [vec![0; 12], number(4_000), vec![0; 8], sized(&[0; 16])];
    let anyone = [number(1), number(ALL_PERMISSIONS), sized(b"world"), sized(b"anyone")].concat();
    let create = [number(1), number(CREATE), sized(b"/n"), sized(b""), anyone, number(PERSISTENT_SEQUENTIAL)];
    let stream = node.connect(&format!("zookeeper-{server}:2181")).await.ok()?;
    let mut reply = Vec::new();
    for request in [connect.concat(), create.concat()] {
        stream.write_all(sized(&request)).await.0.ok()?;
        let length = u32::from_be_bytes(read_exactly(&stream, 4).await?.try_into().unwrap());
        reply = read_exactly(&stream, length as usize).await?;
    }
    // The header has 16 bytes. Only a success has a path after it.
    Some(str::from_utf8(reply.get(22..)?).ok()?.parse::<u64>().ok()? + 1)
}
