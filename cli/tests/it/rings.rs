//! io_uring, and other calls that overlap a sync.

use samestep_test_support::{Missing, c, require};

use crate::project::Project;

fn store(way: &str, keys: &str) -> Result<Project, Missing> {
    let project = Project::new(&format!(
        "services:
  db: {{command: /commit {way}, working_dir: /db, volumes: [./commit:/commit:ro, /db], init: true, {keys}}}
  client: {{command: sleep 5}}
x-samestep: {{clients: [client], duration: 4s}}"
    ))?;
    c::compile(&project.path(""), "commit", include_str!("../commit.c"), &["-pthread"]);
    Ok(project)
}

#[test]
fn a_service_needs_the_switch_of_docker() {
    let blocked = require!(store("linked", ""));
    blocked.expect("test --runs 1 --shrink 0", 3, "warning: io_uring is blocked");
    for keys in [UNCONFINED, "security_opt: ['seccomp:unconfined']", "privileged: true"] {
        require!(store("linked", keys)).expect("up", 0, "");
    }
}

#[test]
fn an_fsync_overtakes_a_write_unless_they_are_linked() {
    require!(store("linked", UNCONFINED)).expect("test --runs 16 --repeat-every 4", 0, "PASSED");
    let project = require!(store("unlinked", UNCONFINED));
    let story = project.expect("test --runs 128 --fail-fast --jobs 1", 1, LOST);
    assert!(story.contains("io_uring begins WRITE(4</db/data>, 4096 bytes at offset 0)"), "{story}");
    project.expect("replay sim-failures/1 --strace db", 1, "io_uring #2 FSYNC(4</db/data>) = 0");
}

#[test]
fn an_fsync_with_an_offset_leaves_other_pages_dirty() {
    require!(store("offset", UNCONFINED)).expect("test --runs 32 --fail-fast --shrink 0", 1, LOST);
}

#[test]
fn a_write_ends_during_an_fsync_of_its_descriptor() {
    require!(store("group", "")).expect("test --runs 128 --fail-fast --shrink 0", 1, LOST);
}

#[test]
fn a_lock_outlives_a_process_with_a_ring_and_an_older_line_says_so() {
    let project = require!(Project::new(&format!(
        "services:
  client: {{command: /successor, working_dir: /db, volumes: [./successor:/successor:ro, /db], {UNCONFINED}}}
x-samestep: {{clients: [client], faults: none, duration: 1s}}"
    )));
    c::compile(&project.path(""), "successor", SUCCESSOR, &[]);
    let story = project.expect("test --runs 64 --fail-fast --jobs 1", 1, "the file is locked");
    assert!(story.contains("io_uring releases the files of a closed ring"), "{story}");
    project.expect("replay sim-failures/1", 1, "the file is locked");
}

#[test]
fn crash_has_rings_and_names_the_orders_that_it_leaves_out() {
    let arguments = "crash --without full_disk --check './commit linked once' ./commit linked once";
    require!(store("", "")).expect(arguments, 0, "other orders in which the operations of io_uring");
}

#[test]
fn crash_finds_a_write_that_its_sync_does_not_cover() {
    for way in ["unlinked", "group", "offset"] {
        let arguments =
            format!("crash --without full_disk --check './commit linked once' ./commit {way} once");
        require!(store("", "")).expect(&arguments, 1, "remedy: a sync covers only");
    }
}

/// Each child locks a file, registers it with a ring, and exits.
const SUCCESSOR: &str = r#"
#include <fcntl.h>
#include <linux/io_uring.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

int main(void) {
    for (int start = 0; start < 4; start++) {
        int status;
        if (fork() == 0) {
            struct io_uring_params parameters = {0};
            int file = open("table", O_CREAT | O_RDWR, 0644);
            if (flock(file, LOCK_EX | LOCK_NB) != 0) return fputs("error: the file is locked\n", stderr), 1;
            long ring = syscall(SYS_io_uring_setup, 4, &parameters);
            return syscall(SYS_io_uring_register, ring, IORING_REGISTER_FILES, &file, 1) != 0;
        }
        if (wait(&status) < 0 || status != 0) return 1;
    }
    return 0;
}
"#;
const UNCONFINED: &str = "security_opt: [seccomp=unconfined]";
const LOST: &str = "a confirmed commit is lost";
