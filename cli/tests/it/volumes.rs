//! Volumes, binds and tmpfs.

use samestep_test_support::require;

use crate::project::Project;

#[test]
fn services_share_files_and_locks_but_never_change_the_machine() {
    let project = require!(Project::new(
        "
services:
  writer: {command: /app/writer, scale: 2, volumes: [.:/app:ro, ./data:/data, /data/own, v:/v]}
  reader:
    command: /app/reader
    volumes: [.:/app:ro, v:/other/name:ro]
    depends_on: {writer: {condition: service_completed_successfully}}
volumes: {v: }
x-samestep: {clients: [reader], faults: none}
"
    ));
    project.write("data/own/covered", "");
    project.write("data/count", "5\n");
    project.script(
        "writer",
        "mkdir /data/own/mine /data/own/covered
        flock /v/lock sh -c 'count=$(cat /data/count); sleep 1; echo $((count + 1)) >/data/count'
        echo line >>/v/log
        ln /v/log /log 2>&1 | grep cross-device
        mv /v /w 2>&1 | grep busy",
    );
    project.script("reader", "set -x
        test $(cat /app/data/count) = 7
        test $(ls /app/data/own) = covered
        test $(wc -l </other/name/log) = 2
        for path in /app/new /app/reader /app/data/count /other/name/log; do touch $path 2>&1 | grep Read-only; done");
    project.expect("test --runs 2", 0, "PASSED");
    assert_eq!(project.read("data/count"), "5\n");
}

/// The server writes a number, and then confirms it by a directory entry.
#[test]
fn a_power_cut_loses_only_the_unsynced_data_of_its_node_in_a_shared_volume() {
    for (sync, code, text) in [("", 1, "is lost"), ("sync /v/data-$id", 0, "PASSED"), ("sync", 0, "PASSED")] {
        let project = require!(Project::new(
            "
services:
  server: {command: /app/server, volumes: [.:/app:ro, v:/v]}
  client: {command: /app/client, volumes: [.:/app:ro, v:/v]}
volumes: {v: }
x-samestep: {clients: [client], duration: 5s}
"
        ));
        project.script(
            "server",
            &format!(
                "while :; do id=$(date +%s%N); echo 1 >/v/data-$id; {sync}\n: >/v/done-$id; sleep 1; done"
            ),
        );
        project.script("client", "exec 3>/v/own; echo a >&3; sleep 6; echo b >&3; test $(wc -l </v/own) = 2
            for file in /v/done-*; do read -r one </v/data-${file#*-} || { echo a write is lost; exit 1; }; done");
        project.expect("test --runs 6 --shrink 0", code, text);
    }
}

/// The server confirms each entry of its volume on its own disk, whose journal is another one.
#[test]
fn a_volume_that_one_server_writes_crashes_as_its_disk() {
    let cases = [
        ("chmod 755 /v; sleep 5", "", 1, "an entry is lost"),
        ("exec 3</v/open; sleep 5; read -r line <&3", "sync /v", 0, "PASSED"),
        (
            "for i in $(seq 500); do : >/v/other-$i; sleep 0.01; done",
            "sleep 0.1",
            0,
            "not tried: the loss of some directory entries in volume v",
        ),
    ];
    for (client, sync, code, text) in cases {
        let project = require!(Project::new(
            "
services:
  init: {command: sh -c 'echo text >/v/open', volumes: [v:/v]}
  server: {command: /app/server, volumes: [.:/app:ro, v:/v], depends_on: {init: {condition: service_completed_successfully}}}
  client: {command: /app/client, volumes: [.:/app:ro, v:/v]}
volumes: {v: }
x-samestep: {clients: [client], duration: 4s, faults: {without: [clock, pause, disk]}}
"
        ));
        project.script("client", client);
        project.script(
            "server",
            &format!(
                "for id in $(cat /ids || true); do test -e /v/$id || {{ echo an entry is lost >&2; exit 1; }}; done
                for round in $(seq 12); do id=$(date +%s%N); : >/v/$id; {sync}\necho $id >>/ids; sync /ids; sleep 0.5; done
                exec sleep infinity"
            ),
        );
        project.expect("test --runs 6 --fail-fast --shrink 0", code, text);
    }
}

#[test]
fn only_a_tmpfs_is_empty_after_a_restart() {
    for (key, code, text) in [("tmpfs", 0, "PASSED"), ("volumes", 1, "File exists")] {
        let compose = format!(
            "
services:
  a: {{command: sh -ec 'mkdir /t/once; sleep 3', restart: always, {key}: [/t]}}
  b: {{command: 'true'}}
x-samestep: {{clients: [b], faults: none}}"
        );
        require!(Project::new(&compose)).expect("test --runs 1 --shrink 0", code, text);
    }
}

#[test]
fn a_large_shared_directory_is_refused() {
    let project = require!(Project::new("services: {a: {command: x, scale: 2, volumes: [.:/app]}}"));
    std::fs::File::create(project.path("large")).unwrap().set_len(65 << 20).unwrap();
    project.expect("test", 2, "add `:ro`");
}

/// The command itself writes the log, and so changes its length between the boots of a server.
#[test]
fn a_file_of_a_bind_that_no_program_reads_can_change_during_a_run() {
    let project = require!(Project::new(
        "
services:
  a: {command: sleep infinity, volumes: [.:/app:ro]}
  c: {command: sleep 30}
x-samestep: {clients: [c], date: 2030-01-01}
"
    ));
    let log = std::fs::File::create(project.path("log")).unwrap();
    let status = project
        .command("replay 1:setup.2010.0=21,branch.0.0=0 --logs")
        .stderr(log.try_clone().unwrap())
        .stdout(log)
        .status()
        .unwrap();
    let log = project.read("log");
    assert!(status.success() && log.contains("boots again") && !log.contains("warning"), "{log}");
}
