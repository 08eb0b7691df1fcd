//! `samestep replay --export`.

use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use samestep_test_support::{Capability, Missing, c, require};

use crate::project::Project;

#[test]
fn redis_refuses_its_exported_log() {
    require!(installed("redis-server"));
    let project = require!(Project::new(REDIS));
    project.expect(&format!("{SEARCH} --runs 400"), 1, REFUSED_LOG);
    project.expect("replay sim-failures/1 --export out", 0, "as the crash of db left them");
    let crashes = project.read("out/crashes.txt");
    let (_, calls) = crashes.rsplit_once("appendonly.aof.1.incr.aof\":").unwrap();
    assert!(["afterwards\n", "  write("].iter().all(|part| calls.contains(part)), "{crashes}");

    let mut server = Command::new("timeout");
    server.args("60 redis-server --appendonly yes --port 0 --unixsocket socket".split(' '));
    assert_refuses(server.current_dir(project.path("out/db/data")), REFUSED_LOG);
}

#[test]
fn postgres_refuses_its_exported_files() {
    let directory = fs::read_dir("/usr/lib/postgresql").ok().and_then(|all| all.flatten().next());
    let bin =
        require!(directory.ok_or_else(|| Capability::Server.missing("no PostgreSQL"))).path().join("bin");
    let project = require!(Project::new(&POSTGRES.replace("BIN", bin.to_str().unwrap())));
    fs::set_permissions(project.path("."), fs::Permissions::from_mode(0o777)).unwrap();
    let unprivileged = |program: &str| {
        let mut command = Command::new("timeout");
        command.arg("60").arg(bin.join(program)).current_dir(project.path(".")).env("LC_ALL", "C");
        if is_root(&project) {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    };
    assert!(
        unprivileged("initdb").args(["-N", "--wal-segsize=1", "data"]).output().unwrap().status.success()
    );
    let report = project.expect(SEARCH, 1, "db exited with code 1");
    let report = &report[report.find("failure at").unwrap()..];
    let (_, reason) = report.split_once("FATAL:  ").or(report.split_once("PANIC:  ")).unwrap();
    let reason = reason.lines().next().unwrap();
    // Another user reads the export, and a new directory would be private.
    fs::create_dir(project.path("out")).unwrap();
    project.expect("replay sim-failures/1 --export out", 0, "as the crash of db left them");
    assert_refuses(
        unprivileged("postgres").args(["-D", "out/db/data", "-h", "", "-k"]).arg(project.path(".")),
        reason,
    );
}

#[test]
fn files_are_exported_before_recovery_with_their_unsynced_calls() {
    let project = require!(Project::new(
        "services: {db: {command: /app/main, volumes: [.:/app:ro, /data]}}\nx-samestep: {duration: 2s, disk: posix}"
    ));
    // It fails only if a power cut loses both changes after `done` was synced.
    project.script(
        "main",
        r#"cd /data
        if test -s done; then test -e new || test "$(wc -c <log)" != 6 || { mv log recovered; exit 1; }; exec sleep 99; fi
        sleep 2.1; : >done; printf synced >log; sync log .
        printf +unsynced >>log; : >new; echo >done; sync done; exec sleep 99"#,
    );
    project.expect(SEARCH, 1, "exited with code 1");
    let before = project.expect("replay sim-failures/1", 1, "");
    project.expect("replay sim-failures/1 --export out", 0, "as the crash of db left them");
    assert_eq!(project.read("out/db/data/log"), "synced");
    let crashes = project.read("out/crashes.txt");
    assert!(crashes.contains("which changes \"/data\":\n  the entry \"new\" is missing"), "{crashes}");
    let (_, loss) =
        crashes.rsplit_once("which changes \"/data/log\":\n  its length is 6 afterwards\n").unwrap();
    let lines = loss.lines().skip(1).take_while(|line| !line.is_empty());
    let (times, calls): (Vec<_>, Vec<_>) = lines.filter_map(|line| line.trim().split_once("  ")).unzip();
    assert_eq!(calls, ["fsync()", "write(9 bytes at offset 6)"], "{crashes}");

    for (time, contents) in times.iter().zip(["synced", "synced+unsynced"]) {
        project.expect(
            &format!("replay sim-failures/1 --export {time} --at {time}"),
            0,
            "before the crash of db",
        );
        assert_eq!(project.read(&format!("{time}/db/data/log")), contents);
    }
    assert_eq!(project.expect("replay sim-failures/1 --exec db -- ls /app", 0, ""), "compose.yaml\nmain\n");
    assert_eq!(project.expect("replay sim-failures/1", 1, "").lines().next(), before.lines().next());

    project.expect("replay sim-failures/1 --export out", 2, "out is not an empty directory");
    project.expect("replay sim-failures/1 --export main", 2, "main is not an empty directory");
    project.expect("replay sim-failures/1 --export late --at 1h", 2, "choose an earlier `--at`");
    project.expect("replay sim-failures/1 --export late --at 0s", 2, "choose a later time");
    assert!(!project.path("late").exists());
}

#[test]
fn an_export_has_both_layers_with_modes_owners_and_links() {
    let project = require!(Project::new(
        "
services:
  a: {command: /main, volumes: [./main:/main, ./state:/state, ./same:/same, v:/v], tmpfs: /memory}
  b: {command: 'true', volumes: [v:/other:ro], scale: 2}
volumes: {v: }
x-samestep: {clients: [a, b], faults: none}"
    ));
    for name in [
        "state/kept",
        "state/removed",
        "state/moved/inner",
        "state/replaced/old",
        "same/file",
        "precious/file",
    ] {
        project.write(name, name);
    }
    let precious = project.path("precious");
    project.script(
        "main",
        &format!(
            r#"cd /state; rm -r removed replaced; mv moved there; mkdir replaced; echo new >own; ln own hard
            chown 70:71 own; chmod 640 own; mkfifo fifo; : >setuid; chmod 4755 setuid; mkdir -m 2775 group
            truncate -s 1G sparse; ln -s {0} escape; ln -s {0} /link; mkdir "$(printf '/$x\033\n"')"
            echo shared >/v/file; echo lock >/tmp/lock; echo gone >/memory/file"#,
            precious.display()
        ),
    );
    let text = project.expect("replay 1 --export out", 0, "the set-ID bits of its mode 4755");
    assert!(text.contains("the end of the run"), "{text}");
    let state = project.path("out/a/state");
    assert_eq!(names(&state), "escape fifo group hard kept own replaced setuid sparse there");
    assert_eq!(names(&project.path("out/a")), "$x\x1b\n\" link state tmp");
    assert_eq!([names(&state.join("replaced")), names(&precious)], ["", "file"]);
    let contents = ["a/state/kept", "a/state/there/inner", "a/tmp/lock", "shared@1/volume-v/file"];
    let contents = contents.map(|name| project.read(&format!("out/{name}")));
    assert_eq!(contents, ["state/kept", "state/moved/inner", "lock\n", "shared\n"]);
    let status = |name: &str| state.join(name).symlink_metadata().unwrap();
    let modes = ["own", "setuid", "group", "../tmp"].map(|name| status(name).mode() & 0o7777);
    assert_eq!(modes, [0o640, 0o755, 0o2775, 0o1777]);
    assert_eq!(
        (status("own").ino(), status("sparse").len(), status("sparse").blocks()),
        (status("hard").ino(), 1 << 30, 0)
    );
    assert!(status("fifo").file_type().is_fifo());
    assert_eq!(state.join("escape").read_link().unwrap(), precious);
    if is_root(&project) {
        assert_eq!((status("own").uid(), status("own").gid()), (70, 71));
    } else {
        assert!(project.read("out/set-owners.sh").contains("chown -h 70:71 './a/state/own'\n"));
    }

    let compose = project.read("out/compose.override.yaml");
    for mount in [
        r#"source: "./out/a/state", target: "/state"}"#,
        r#"source: "./out/a/tmp", target: "/tmp"}"#,
        r#"source: "./out/shared@1/volume-v", target: "/other", read_only: true}"#,
        r#"target: "/$$x\U0000001b\U0000000a\""}"#,
    ] {
        assert!(compose.contains(mount), "{compose}");
    }
    assert!(!compose.contains("/link") && !compose.contains("/same"), "{compose}");
    assert!(project.read("out/compose.b-2.yaml").contains("scale: 1"));
}

#[test]
fn an_image_without_a_shell_is_exported_and_starts_on_its_files() {
    let project = require!(Project::new(
        "services: {db: {image: ./image.tar, user: '70:71'}}\nx-samestep: {clients: [db], faults: none}"
    ));
    fs::create_dir_all(project.path("root/data")).unwrap();
    project.write("root/data/count", "1");
    c::compile(&project.path("root"), "counter", COUNTER, &["-static"]);
    project.script("pack", PACK);
    assert!(Command::new("sh").arg("pack").current_dir(project.path(".")).status().unwrap().success());
    project.expect("replay 1 --export out", 0, "out/db/data  ");
    assert_eq!([project.read("out/db/data/count"), names(&project.path("out/db"))], ["11", "data"]);

    let again = "replay 1 -f compose.yaml -f out/compose.override.yaml --export again";
    project.expect(again, 0, "");
    assert_eq!(project.read("again/db/data/count"), "111");
}

#[track_caller]
fn assert_refuses(server: &mut Command, reason: &str) {
    let output = server.output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && text.contains(reason), "{}: {text}", output.status);
}

pub(crate) fn installed(program: &str) -> Result<(), Missing> {
    let output = Command::new(program).arg("--version").output();
    output.map(drop).map_err(|error| Capability::Server.missing(format!("{program}: {error}")))
}

fn is_root(project: &Project) -> bool {
    project.path("compose.yaml").metadata().unwrap().uid() == 0
}

fn names(directory: &Path) -> String {
    let mut names: Vec<_> =
        fs::read_dir(directory).unwrap().map(|it| it.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names.join(" ")
}

const SEARCH: &str = "test --fail-fast --shrink 0 --jobs 1";

const REFUSED_LOG: &str = "Bad file format reading the append only file";
const REDIS: &str = "
services:
  db: {command: redis-server --appendonly yes --protected-mode no, working_dir: /data, volumes: [/data], restart: 'no'}
  client: {command: sh -c 'timeout 3 redis-cli -h db -r -1 -i 0.05 incr count >/dev/null; true'}
x-samestep: {clients: [client], duration: 3s}";

/// With `fsync=off`, the lock file stays unsynced for long. The server starts after the disks were synced.
const POSTGRES: &str = "
services:
  db:
    command: sh -c 'sleep 2.1; exec BIN/postgres -D /data -k /dev/shm -c shared_buffers=1MB -c fsync=off'
    user: '65534'
    volumes: [./data:/data]
x-samestep: {duration: 10s}";
const NOBODY: u32 = 65_534;

const COUNTER: &str = r#"#include <stdio.h>
int main(void) { return fputs("1", fopen("/data/count", "a")) < 0; }"#;

/// Makes an archive in the format of `docker save`.
const PACK: &str = r#"tar -c --owner 70 --group 71 -C root -f layer.tar counter data
digest=$(sha256sum layer.tar | cut -c -64)
echo '{"architecture": "amd64", "os": "linux", "config": {"Cmd": ["/counter"], "Volumes": {"/data": {}}},
  "rootfs": {"type": "layers", "diff_ids": ["sha256:'$digest'"]}}' >config.json
echo '[{"Config": "config.json", "RepoTags": ["counter:latest"], "Layers": ["layer.tar"]}]' >manifest.json
tar -c -f image.tar manifest.json config.json layer.tar"#;
