//! The products of an earlier build do not turn the checked build into a no-op.

use crate::project::Project;

/// Builds like `make`: only if the object file is not newer than its source.
const BY_TIME: &str = "[ stamp.o -nt source ] || echo $TZ >stamp.o; cat stamp.o";
const EARLIER_BUILD: &str = "touch -t 202001010000 source; echo old >stamp.o";

#[test]
fn ignored_product_is_built_again() {
    let project = Project::repository("echo gen >.gitignore; mkdir gen; echo old >gen/zone");
    let script = "sh -c '[ -d gen ] || { mkdir gen; echo $TZ >gen/zone; }; cat gen/zone'";
    let ran = project.check(&format!("--native -- {script}"));
    ran.check(1, &["cause: differs with the time zone\n"]);
    assert!(ran.stderr.contains("each run starts without them: gen/zone\n"), "{ran}");
    project.show(&format!("--include gen -- {script}")).check(0, &["stdout| old\n"]);
}

#[test]
fn object_file_is_built_again_without_a_repository() {
    Project::after(EARLIER_BUILD).show(&format!("-- sh -c '{BY_TIME}'")).check(0, &["stdout| UTC\n"]);
}

#[test]
fn untracked_program_beside_a_makefile_is_built_again() {
    let (sources, build) = ("touch -t 202001010000 source Makefile", r"printf '\177ELF' >app");
    let show = "-- sh -c '[ app -nt source ] || echo built | tee app'";
    for project in [Project::after(sources), Project::repository(sources)] {
        project.shell(build).check(0, &[]);
        project.show(show).check(0, &["stdout| built\n"]);
    }
    let tracked = Project::repository(&format!("{sources}; {build}")).show(show);
    assert!(tracked.code == Some(0) && !tracked.stdout.contains("built"), "{tracked}");
}

#[test]
fn ignored_input_stays_and_the_product_beside_it_is_out_of_date() {
    let project =
        Project::repository(&format!("printf 'data\\n*.o' >.gitignore; echo 1 >data; {EARLIER_BUILD}"));
    project.show(&format!("-- sh -ec 'cat data; {BY_TIME}'")).check(0, &["stdout| 1\nstdout| UTC\n"]);
    project.show("-- sh -c 'cat data || true'").check(0, &["stdout| 1\n"]);
}

#[test]
fn tracked_files_and_installed_dependencies_are_no_products() {
    let project = Project::repository(&format!(
        "echo node_modules >.gitignore; mkdir node_modules; touch node_modules/a; {EARLIER_BUILD}"
    ));
    project
        .show(&format!("-- sh -ec '[ node_modules/a -nt source ]; {BY_TIME}'"))
        .check(0, &["stdout| old\n"]);
}
