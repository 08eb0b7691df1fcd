//! The report on a binary file names the member or section that differs.

use std::fs;

use crate::command::Ran;
use crate::project::Project;

/// Checks a command that writes the file `a` in the first iteration, and `b` in the second.
fn compare(project: &Project) -> Ran {
    project.check("--native -- sh -c 'if [ $TZ = UTC ]; then cat a; else cat b; fi >out'")
}

fn compare_bytes(left: &[u8], right: &[u8]) -> Ran {
    let project = Project::new();
    fs::write(project.outside("project/a"), left).unwrap();
    fs::write(project.outside("project/b"), right).unwrap();
    compare(&project)
}

#[test]
fn corrupt_archive_is_reported_by_offset() {
    for start in [&b"\x7fELF"[..], b"\x1f\x8b\x08\x08", b"PK\x05\x06"] {
        compare_bytes(&[start, b"\0a"].concat(), &[start, b"\0b"].concat())
            .check(1, &["  ./out differs from offset 5 on (iteration 0 / iteration 1)\n"]);
    }
}

#[test]
fn diffoscope_gets_both_versions() {
    let project = Project::after(
        r#"printf '\0left' >a; printf '\0right' >b; mkdir ../bin
        printf '#!/bin/sh\nshift 2; cat "$@"; exit 1' >../bin/diffoscope; chmod +x ../bin/diffoscope"#,
    );
    compare(&project).check(1, &["diffoscope's report:\n      \\0left\\0right\n"]);
    project.shell("printf '#!/bin/sh\\nexit 1' >../bin/diffoscope").check(0, &[]);
    compare(&project).check(1, &["    diffoscope failed"]);
}

#[test]
#[cfg(target_os = "linux")]
fn tar_member_is_named() {
    let tar = "tar --mtime=@0 -c";
    for (script, line) in [
        (format!("{tar}f a x y; echo 1 >y; {tar}f b x y"), "member y: content 0 bytes"),
        (format!("{tar}zf a x y; {tar}zf b y x"), "order: member x / member y\n"),
        (format!("{tar}f a x; {tar}f b x y"), "member y: missing / present\n"),
        (
            "touch -d @1 x; gzip -c x >a; touch -d @2 x; gzip -c x >b".to_owned(),
            "gzip header: modification time 1 / 2\n",
        ),
    ] {
        compare(&Project::after(&format!("touch x y; {script}"))).check(1, &[line]);
    }
    Project::after("touch x; chmod 644 x")
        .check(&format!("--native -- {tar}f - x"))
        .check(1, &["  stdout differs", "member x: mode 644 / 640\n"]);
}

#[test]
fn zip_member_is_named() {
    let project = Project::repository("echo 1 >x; echo 1 >y");
    let archive = "git archive --format=zip HEAD";
    let script = format!("{archive} >../a; echo 22 >y; {}; {archive} >b; mv ../a .", crate::project::COMMIT);
    project.shell(&script).check(0, &[]);
    compare(&project).check(1, &["member y: content 2 bytes"]);
}

#[test]
#[cfg(target_os = "linux")]
fn elf_section_is_named() {
    let project = Project::after(
        r##"for name in a b; do
            echo "#[no_mangle] #[link_section = \".stamp\"] pub static STAMP: u8 = b'$name';" >lib.rs
            rustc --crate-type lib --emit obj -o $name lib.rs
        done"##,
    );
    compare(&project).check(1, &["section .stamp: content 1 bytes"]);
}
