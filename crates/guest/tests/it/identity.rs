//! The settings of the user, the machine and the output.

use std::fs::{self, File};

use samestep_guest::{Program, RunError};
use samestep_test_support::require;

use crate::executables::{failure, output, shell};
use crate::node::{run, support};

#[test]
fn the_user_owns_the_files_of_the_node() {
    require!(support());
    let script = "id; touch file; chown 77:77 file; stat -Lc '%U %G' file /bin/sh; chown 1000 file 2>/dev/null || echo refused";
    let lines = output(1, shell(script).user("ann", 77));
    assert_eq!(lines, ["uid=77(ann) gid=77(ann) groups=77(ann)", "ann ann", "root root", "refused"]);
}

#[test]
fn all_sources_agree_on_the_cpus_and_the_kernel() {
    require!(support());
    let script =
        "nproc; getconf _NPROCESSORS_ONLN; getconf _NPROCESSORS_CONF; grep -c ^processor /proc/cpuinfo";
    for count in [1, 9, 64] {
        assert_eq!(output(1, shell(script).cpus(count)), vec![count.to_string(); 4]);
    }
    let script = "uname -r; cat /proc/sys/kernel/osrelease; cut -d ' ' -f 3 /proc/version";
    assert_eq!(output(1, shell(script).kernel_release("5.4-x")), ["5.4-x"; 3]);
}

#[test]
fn directories_of_the_disk_and_of_the_machine_have_the_order() {
    require!(support());
    let shared = tempfile::tempdir().unwrap();
    "abcdefgh".chars().for_each(|name| fs::write(shared.path().join(name.to_string()), "").unwrap());
    let list = |order| {
        let script = "mkdir own; cp $0/* own; for it in own $0; do echo $(ls -U $it) | tr -d ' '; done";
        let lines = output(1, shell(script).arg(shared.path()).share(shared.path()).directory_order(order));
        assert_eq!(lines[0], lines[1]);
        lines[0].clone()
    };
    assert_eq!([list(0), list(1)], ["abcdefgh", "hgfedcba"]);
    assert!(![list(0), list(1), list(3)].contains(&list(2)));
}

#[test]
fn the_address_layout_moves_each_part() {
    require!(support());
    // The heap has no name, but its addresses begin with 11.
    let script = r"for it in /grep libc.so ^11 stack; do grep -m 1 $it /proc/self/maps | cut -d - -f 1; done";
    let [first, second] = [0, 1].map(|seed| output(1, shell(script).address_layout(seed)));
    assert_eq!(
        first.iter().zip(&second).filter(|(left, right)| left != right).count(),
        4,
        "{first:?} {second:?}"
    );
    assert_eq!(output(2, shell(script).address_layout(1)), second);
}

#[test]
fn output_reaches_its_writers_unchanged() {
    require!(support());
    let files = [(); 2].map(|()| tempfile::NamedTempFile::new().unwrap());
    let program = || shell(r"printf 'a\r\n\377'; printf 'b\0' >&2");
    output(1, program().output_to(files[0].reopen().unwrap(), files[1].reopen().unwrap()));
    assert_eq!(files.each_ref().map(|file| fs::read(file).unwrap()), [&b"a\r\n\xff"[..], b"b\0"]);
    let read_only = || File::open(&files[0]).unwrap();
    assert!(matches!(run(1, program().output_to(read_only(), read_only())).0, Err(RunError::Process(_))));
}

#[test]
fn impossible_settings_are_refused() {
    require!(support());
    let settings: [fn(Program) -> Program; 5] = [
        |program| program.cpus(0),
        |program| program.cpus(65),
        |program| program.user("a:b", 1),
        |program| program.user("ann", 0),
        |program| program.user("root", 1),
    ];
    for set in settings {
        assert!(failure(set(shell("true"))).contains("cannot be run on a simulated node"));
    }
    assert!(failure(shell("true").kernel_release("6\n")).contains("could not be started"));
}
