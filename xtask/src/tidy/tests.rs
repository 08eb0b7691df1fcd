//! Tests each rule on a small tree that keeps it and on one that breaks it.

use std::fs;
use std::path::Path;

/// Writes a workspace with `files`, and checks its violations. Each must begin with the expected text.
#[track_caller]
fn check(files: &[(&str, &str)], expected: &[&str]) {
    let dir = tempfile::tempdir().unwrap();
    let write = |path: &str, text: &str| {
        let path = dir.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        if path.ends_with("Cargo.toml") {
            fs::write(path.with_file_name("LICENSE-APACHE"), "").unwrap();
            fs::write(path.with_file_name("LICENSE-MIT"), "").unwrap();
        }
    };
    write("Cargo.toml", "[workspace]\nresolver = '3'\nmembers = ['crates/*', 'lanes', 'xtask']\n");
    // Every tree has these members, so that an edge has a target.
    for member in
        ["crates/wal", "crates/sim", "crates/replay-traits", "crates/memory-providers", "lanes", "xtask"]
    {
        write(&format!("{member}/Cargo.toml"), &manifest(member, ""));
        write(&format!("{member}/src/lib.rs"), TIDY);
    }
    for (path, text) in files {
        write(path, text);
    }
    let found = super::check(dir.path()).unwrap();
    let found: Vec<String> = found.iter().map(ToString::to_string).collect();
    let is_expected = found.len() == expected.len()
        && found.iter().zip(expected).all(|(found, expected)| found.starts_with(expected));
    assert!(is_expected, "expected {expected:#?}, found {found:#?}");
}

fn manifest(dir: &str, rest: &str) -> String {
    let name = Path::new(dir).file_name().unwrap().to_str().unwrap();
    format!("[package]\nname = 'samestep-{name}'\nversion = '0.1.0'\nedition = '2024'\n{rest}")
}

/// A manifest of `dir` with one dependency, on the crate `to`, in line 7.
fn manifest_with_edge(dir: &str, table: &str, to: &str) -> String {
    let up = if dir.contains('/') { "../.." } else { ".." };
    manifest(dir, &format!("[{table}]\n# Reason.\nsamestep-{to} = {{ path = '{up}/crates/{to}' }}\n"))
}

#[test]
fn a_tidy_tree_is_tidy() {
    check(&[], &[]);
}

#[test]
fn the_rules_apply_to_the_workspace_of_the_command() {
    let cli = manifest_with_edge("cli", "dependencies", "wal") + "[workspace]\nmembers = ['compose']\n";
    check(
        &[
            ("cli/Cargo.toml", &cli),
            ("cli/src/lib.rs", TIDY),
            ("cli/compose/Cargo.toml", &manifest_with_edge("cli/compose", "dependencies", "wal")),
            ("cli/compose/src/lib.rs", TIDY),
        ],
        &["cli/Cargo.toml:7: the dependency on", "cli/compose/Cargo.toml:7: the dependency on"],
    );
}

#[test]
fn each_directory_has_one_job() {
    check(
        &[("programs/Cargo.lock", ""), ("programs/new/Cargo.toml", ""), ("programs/new/tests/a.rs", TIDY)],
        &[],
    );
    for (path, text, expected) in [
        ("programs/new/Cargo.lock", "", "this workspace has no reason"),
        ("models/Cargo.toml", "", "this directory has no job"),
        ("lanes/tests/http.rs", TIDY, "lanes/ has only lanes"),
        ("crates/wal/benches/append.rs", TIDY, "benchmarks share one harness"),
    ] {
        check(&[(path, text)], &[&format!("{path}:1: {expected}")]);
    }
}

#[track_caller]
fn check_edge(dir: &str, table: &str, to: &str, expected: &[&str]) {
    check(&[(&format!("{dir}/Cargo.toml"), &manifest_with_edge(dir, table, to))], expected);
}

#[test]
fn user_of_hidden_items_pins_their_crate() {
    let owner = format!(
        "{TIDY}#[doc(hidden)] pub mod private {{}} #[doc(hidden)] pub use a::{{B, C}}; \
         pub struct Open {{ #[doc(hidden)] pub is_secret: bool }}"
    );
    let unpinned: &[&str] = &["crates/wal/Cargo.toml:7: the crate uses the hidden item"];
    for (version, code, expected) in [
        ("0.1.0", "use samestep_replay_traits::{Open, private::A};", unpinned),
        ("0.1.0", "fn f(_: samestep_replay_traits::C) {}", unpinned),
        ("=0.1", "fn f() { open().is_secret; }", unpinned),
        ("=0.1.0", "use samestep_replay_traits::private;", &[]),
        ("0.1.0", "use samestep_replay_traits::Open; fn private() {}", &[]),
    ] {
        let manifest = manifest_with_edge("crates/wal", "dependencies", "replay-traits")
            .replace("{ path", &format!("{{ version = '{version}', path"));
        let user = format!("{TIDY}{code}");
        check(
            &[
                ("crates/replay-traits/src/lib.rs", &owner),
                ("crates/wal/Cargo.toml", &manifest),
                ("crates/wal/src/lib.rs", &user),
            ],
            expected,
        );
    }
}

#[test]
fn edges_point_down() {
    check_edge("crates/wal", "dependencies", "replay-traits", &[]);
    check_edge("crates/wal", "dev-dependencies", "memory-providers", &[]);
    check_edge("lanes", "dependencies", "wal", &[]);
    let forbidden = |dir: &str, to: &str| format!("{dir}/Cargo.toml:7: the dependency on samestep-{to} (");
    for (dir, table, to) in [
        ("crates/wal", "dependencies", "sim"),
        ("crates/wal", "dev-dependencies", "sim"),
        ("crates/wal", "build-dependencies", "sim"),
        ("crates/wal", "target.'cfg(unix)'.dependencies", "sim"),
        ("crates/wal", "dependencies", "memory-providers"),
        ("crates/memory-providers", "dependencies", "replay-traits"),
        ("crates/replay-traits", "dependencies", "wal"),
        ("xtask", "dependencies", "replay-traits"),
        ("xtask", "dev-dependencies", "wal"),
    ] {
        check_edge(dir, table, to, &[&forbidden(dir, to)]);
    }
}

#[test]
fn only_the_named_crates_have_edges_of_their_own() {
    let noun = ("crates/noun/Cargo.toml", manifest("crates/noun", ""));
    let lib = ("crates/noun/src/lib.rs", TIDY);
    for (dir, expected) in [("crates/lmdb-replay", None), ("crates/wal", Some("crates/wal/Cargo.toml:7: "))] {
        let user = (format!("{dir}/Cargo.toml"), manifest_with_edge(dir, "dependencies", "noun"));
        let root = (format!("{dir}/src/lib.rs"), TIDY);
        let files = [(noun.0, noun.1.as_str()), lib, (&user.0, &user.1), (&root.0, root.1)];
        check(&files, expected.as_slice());
    }
}

#[test]
fn independent_crates_share_only_trait_crates() {
    let shared = "crates/os-files/Cargo.toml:1: uring-rt and wal depend on this crate";
    let forbidden = "crates/wal/Cargo.toml:7: the dependency on samestep-os-files (";
    for (to, expected) in [("replay-traits", &[][..]), ("os-files", &[shared, forbidden])] {
        let user = |dir| manifest_with_edge(dir, "dependencies", to);
        let files = [
            ("crates/os-files/Cargo.toml", &*manifest("crates/os-files", "")),
            ("crates/os-files/src/lib.rs", TIDY),
            ("crates/uring-rt/Cargo.toml", &user("crates/uring-rt")),
            ("crates/uring-rt/src/lib.rs", TIDY),
            ("crates/wal/Cargo.toml", &user("crates/wal")),
        ];
        check(&files, expected);
    }
}

#[test]
fn only_the_program_of_the_runner_names_the_simulator() {
    let source = "//! Docs.\n#![forbid(unsafe_code)]\nuse samestep_guest::Program;\n";
    let package = ("crates/lane-runner/Cargo.toml", &*manifest("crates/lane-runner", ""));
    check(&[package, ("crates/lane-runner/src/bin/check/main.rs", source)], &[]);
    check(&[package, ("crates/lane-runner/src/lib.rs", source)], &["crates/lane-runner/src/lib.rs:3: "]);
}

#[test]
fn overlong_files_are_reported() {
    let lines = |count: usize| format!("{TIDY}{}", "\n".repeat(count - TIDY.lines().count()));
    check(&[("crates/wal/src/lib.rs", &lines(800))], &[]);
    check(&[("crates/wal/src/lib.rs", &lines(801))], &["crates/wal/src/lib.rs:801: the file has 801 lines"]);
    // Build output is not checked.
    check(&[("target/debug/build/out.rs", &lines(801))], &[]);
}

#[test]
fn roots_have_docs() {
    let bare = "#![forbid(unsafe_code)]\n// No docs.\n/// Not of the crate.\npub struct Item;\n";
    check(&[("crates/wal/src/lib.rs", bare)], &["crates/wal/src/lib.rs:1: the crate has no `//!` docs"]);
    check(&[("crates/wal/tests/it/main.rs", "#[test]\nfn a() {}\n")], &["crates/wal/tests/it/main.rs:1: "]);
    // A module is not a crate root.
    check(&[("crates/wal/src/frame.rs", "fn a() {}\n")], &[]);
}

#[test]
fn unsafe_code_is_confined_to_one_module() {
    let outside =
        "//! Docs.\n#![forbid(unsafe_code)]\n// unsafe\nconst A: &str = \"unsafe\";\nunsafe fn a() {}\n";
    check(&[("crates/wal/src/lib.rs", outside)], &["crates/wal/src/lib.rs:5: `unsafe` is not allowed"]);
    check(&[("crates/sim/src/map.rs", "unsafe fn a() {}\n")], &["crates/sim/src/map.rs:1: "]);
    check(&[("crates/wal/tests/it.rs", "//! Docs.\nunsafe fn a() {}\n")], &["crates/wal/tests/it.rs:2: "]);
    check(&[("crates/wal/src/disk/mmap.rs", "unsafe fn a() {}\n")], &[]);
    check(
        &[("crates/wal/src/mmap/unix.rs", "unsafe fn a() {}\n"), ("crates/wal/src/lib.rs", "//! Docs.\n")],
        &[],
    );
    check(
        &[("crates/wal/src/frame.rs", "macro_rules! a { () => { unsafe {} } }\n")],
        &["crates/wal/src/frame.rs:1"],
    );
}

#[test]
fn unsafe_code_is_forbidden_elsewhere() {
    let lax = "//! Docs.\n#![deny(unsafe_code)]\n";
    check(&[("crates/wal/src/lib.rs", lax)], &["crates/wal/src/lib.rs:1: `unsafe` is not forbidden"]);
    check(
        &[("crates/wal/src/main.rs", "//! Docs.\nfn main() {}\n")],
        &["crates/wal/src/main.rs:1: `unsafe` is"],
    );
    // In a comment, the attribute has no effect.
    let comment = "//! #![forbid(unsafe_code)]\n// #![forbid(unsafe_code)]\n";
    check(&[("crates/sim/src/lib.rs", comment)], &["crates/sim/src/lib.rs:1: `unsafe` is not forbidden"]);
}

#[test]
fn dependencies_have_reasons() {
    let unlisted = "[dependencies]\nserde = '1'\n";
    let check = |rest: &str, expected: &[&str]| {
        check(&[("crates/wal/Cargo.toml", &manifest("crates/wal", rest))], expected);
    };
    check(unlisted, &["crates/wal/Cargo.toml:6: serde has no reason"]);
    check("[dependencies]\n# Why.\nserde = '1'\nrand = '1'\n", &["crates/wal/Cargo.toml:8: rand"]);
    check("[dependencies]\n# Why.\n\nserde = '1'\n", &["crates/wal/Cargo.toml:8: serde"]);
    check("[dependencies.serde]\nversion = '1'\n", &["crates/wal/Cargo.toml:5: serde"]);
    check("[target.'cfg(unix)'.dependencies]\nserde = '1'\n", &["crates/wal/Cargo.toml:6: serde"]);
    check("[build-dependencies]\ncc = '1'\n", &["crates/wal/Cargo.toml:6: cc"]);
    check("[dependencies]\n# Why.\nserde.version = '1'\n", &[]);
    check("[dependencies]\n# Why.\nserde = { version = '1', features = [\n  'derive',\n] }\n", &[]);
    check("# Why.\n[dependencies.serde]\nversion = '1'\n", &[]);
    check("[dev-dependencies]\nserde = '1'\n", &[]);
    check(&format!("publish = false\n{unlisted}"), &[]);
}

#[test]
fn published_crates_have_licences() {
    let dir = tempfile::tempdir().unwrap();
    let write = |path: &str, text: &str| fs::write(dir.path().join(path), text).unwrap();
    fs::create_dir_all(dir.path().join("crates/wal/src")).unwrap();
    write("Cargo.toml", "[workspace]\nresolver = '3'\nmembers = ['crates/*']\n");
    write("crates/wal/src/lib.rs", TIDY);
    write("crates/wal/LICENSE-MIT", "");
    let found = |rest: &str| {
        write("crates/wal/Cargo.toml", &manifest("crates/wal", rest));
        super::check(dir.path()).unwrap().iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    let missing = "crates/wal/Cargo.toml:1: the package has no LICENSE-APACHE: run `ln -sf ../../LICENSE-APACHE` in the \
                   directory of the package";
    assert_eq!(found(""), [missing]);
    #[cfg(unix)]
    std::os::unix::fs::symlink("gone", dir.path().join("crates/wal/LICENSE-APACHE")).unwrap();
    assert_eq!(found(""), [missing]);
    assert_eq!(found("publish = false\n"), [""; 0]);
}

#[test]
fn programs_in_readmes_build_as_users_build_them() {
    let readme =
        |add: &str, program: &str| format!("# wal\n```toml\n{add}```\n```rust,no_run\n{program}```\n");
    let both = "samestep-wal = { path = '../wal' }\ntempfile = '3'\n";
    let program = "use std::fs;\nuse samestep_wal::Wal;\nuse tempfile::tempdir;\nfn main() {}\n";
    for (text, expected) in [
        (readme(both, program), &[][..]),
        (readme("cargo add --path ../samestep/crates/wal\ntempfile = '3'\n", program), &[]),
        (readme("samestep-wal-tool = '1'\ntempfile = '3'\n", program), &["crates/wal/README.md:8: "]),
        (readme("samestep-wal = '1'\n", program), &["crates/wal/README.md:8: "]),
        (readme("serde_json = '1'\n", "use serde_json::Value;\n"), &[]),
        (readme("cargo add tempfile --features nightly\n", "use tempfile::tempdir;\n"), &[]),
        (readme(both, "# fn main() {\n# }\n"), &["crates/wal/README.md:7: ", "crates/wal/README.md:8: "]),
        (readme(both, "{\n  # b();\n#\n}\n"), &["crates/wal/README.md:8: ", "crates/wal/README.md:9: "]),
        // Headings, and code that is not a program.
        ("# use\nuse tempfile::tempdir;\n```text\n# use\n```\n".into(), &[]),
    ] {
        check(&[("crates/wal/README.md", &text)], expected);
    }
}

#[test]
fn printing_is_reported_only_in_libraries_and_servers() {
    let text = "fn a() { eprintln!(\"a\"); }\n#[cfg(test)]\nmod tests { fn b() { println!(); } }\n";
    let files = ["crates/wal/src/frame.rs", "crates/wal/src/cli/dump.rs", "crates/sim/src/report.rs"];
    check(&files.map(|path| (path, text)), &["crates/wal/src/frame.rs:1: this macro panics"]);
}

#[test]
fn stubs_are_reported() {
    // The words are cut, so that a plain search for them in the tree finds none.
    let whole = |text: &str| text.replace('~', "");
    let text = whole(
        "fn a() { to~do!() }\nfn b() { unimple~mented!(\"later\") }\nfn c() { d~bg!(1); }\n#[test]\n#[ig~nore]\n\
         fn d() {}\n#[cfg_attr(unix, ig~nore = \"slow\")]\nfn e() {}\n",
    );
    let path = "crates/wal/src/frame.rs";
    let expected = [1, 2, 3, 5, 7].map(|line_number| format!("{path}:{line_number}: `"));
    check(&[(path, &text)], &expected.each_ref().map(String::as_str));
    let innocent = whole(
        "// to~do!()\n/// ```ig~nore\n/// d~bg!(1)\n/// ```\nfn ig~nore(to~do: u8, d~bg: bool) -> bool {\n    \
         let _ = \"unimple~mented!()\";\n    to~do != 1 && !d~bg\n}\n",
    );
    check(&[(path, &innocent)], &[]);
}

#[test]
fn a_doc_comment_names_its_subject() {
    let text = "struct A {\n/// Those of a search. // refused\na: u8,\n/// That in use. // refused\n/// More.\nb: u8,\n\
                /// The old limit.\n/// That of the node is lower.\nc: u8,\n/// That run has failed.\nd: u8,\n}\n";
    check_marked("crates/wal/src/frame.rs", text);
}

/// Checks that exactly the lines of `text` that end with `// refused` are violations, in a file at `path`.
#[track_caller]
fn check_marked(path: &str, text: &str) {
    let marked = (1..).zip(text.lines()).filter(|(_, line)| line.ends_with("// refused"));
    let expected: Vec<String> = marked.map(|(number, _)| format!("{path}:{number}: ")).collect();
    check(&[(path, text)], &expected.iter().map(String::as_str).collect::<Vec<_>>());
}

#[test]
fn tests_do_not_print_their_own_skips() {
    let text = r#"
        fn probe() { eprintln!("Skipping: no {}", "ring"); } // refused
        fn other() { writeln!(stderr(), "{}", "skipped"); } // refused
        fn fine() { println!("{count} cases"); assert!(report.contains("skipped")); }
    "#;
    check_marked("crates/wal/tests/it/probe.rs", text);
    check_marked("crates/wal/src/log/tests.rs", text);
    check_marked(
        "programs/shop/src/report.rs",
        &format!("fn a() {{ println!(\"skipped\"); }}\nmod tests {{{text}}}"),
    );
}

#[test]
fn only_commands_and_test_support_read_the_modes() {
    let text = r#"
        fn a() { env::var("SAMESTEP_REQUIRE"); } // refused
        fn b() { is_set("SAMESTEP_LONG", "1"); } // refused
        fn c() { option_env!("SAMESTEP_LONG"); } // refused
        const KEY: &str = "SAMESTEP_OPTIONAL"; // refused
        fn d() { child.env("SAMESTEP_LONG", "1").env_remove("SAMESTEP_REQUIRE"); }
        fn e() { child.envs([("SAMESTEP_REQUIRE", "all"), ("SAMESTEP_LONG", long)]); }
    "#;
    check_marked("programs/support/src/run.rs", text);
    check_marked("xtask/tests/it/long.rs", text);
    check_marked("xtask/src/long.rs", &text.replace("// refused", ""));
}

#[test]
fn tests_do_not_return_early() {
    let text = r"
        #[test]
        #[cfg(unix)]
        fn refused() -> Result<(), Error> {
            let Some(ring) = rings().find(|ring| ring.works()) else { return }; // refused
            if probes.any(|probe| probe.fails()) { return Ok(()); } // refused
            if is_child() { return run_child(); } // refused
            match probe() { Ok(_) => {} Err(error) => return println!(), } // refused
            if is_slow() { std::process::exit(0); } // refused
            run(|world| async move {
                let Ok(file) = world.open() else { return }; // refused
                assert!(file.is_empty());
            });
        }
        #[tokio::test]
        async fn asynchronous() { let Ok(_) = probe() else { return }; } // refused
        #[test]
        fn allowed() {
            let ring = require!(probe());
            if let Err(missing) = probe() { return skip(&missing); }
            fn nested() -> u8 { return 1; }
            let is_even = |number: u8, _: u8| -> bool { if number == 0 { return true; } assert!(number > 0); false };
            spawn(move || loop { if is_done() { return; } });
            spawn(async { let Ok(_) = receive().await else { return Ok(()) }; });
            assert!(is_even(2, 0));
        }
    ";
    check_marked("crates/wal/tests/it/ring.rs", text);
}

#[test]
fn tests_do_not_assert_only_under_a_condition() {
    let text = r"
        #[test] fn a() { let ring = probe(); if let Ok(Ring { fd }) = ring { assert!(fd > 0); } } // refused
        #[test] fn b() { if let Ring { fd: 1 } = probe() { run(); } } // refused
        #[test] fn c() { run(async { if is_supported() { check_ring(); } }); } // refused
        #[test] fn d() { if is_root() { assert!(a); } else { run(); } }
        #[test] fn property(text in texts()) { if let Ok(noun) = parse(text) { prop_assert!(a); } }
        #[test] fn e() { assert!(a); if is_root() { assert!(b); } }
        #[test] fn f() { match probe() { Ok(fd) if fd > 0 => { assert!(a) } _ => panic!() } }
    ";
    check_marked("crates/wal/tests/it/ring.rs", text);
}

#[test]
fn invalid_rust_is_reported() {
    check(
        &[("crates/wal/src/frame.rs", "fn a() {}\nfn b( {\n")],
        &["crates/wal/src/frame.rs:2: the file is not valid Rust"],
    );
}

const TIDY: &str = "//! Docs.\n\n#![forbid(unsafe_code)]\n";

/// A crate whose root has these modules, with their contents.
fn modules<'a>(root: &'a str, files: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
    [&[("crates/wal/src/lib.rs", root)], files].concat()
}

#[test]
fn directory_cycles_are_reported() {
    let root = "//! Docs.\n#![forbid(unsafe_code)]\nmod error;\nmod log;\nmod read;\npub use log::Log;\n";
    let files = |error, log, read| {
        let paths = ["src/error.rs", "src/log/mod.rs", "src/log/tail.rs", "src/read.rs"];
        let texts = [error, "mod tail;\npub struct Log;\n", log, read];
        paths.map(|path| format!("crates/wal/{path}")).into_iter().zip(texts).collect::<Vec<_>>()
    };
    let check_files = |error, log, read, expected: &[&str]| {
        let files = files(error, log, read);
        let files: Vec<_> = files.iter().map(|(path, text)| (path.as_str(), *text)).collect();
        check(&modules(root, &files), expected);
    };
    check_files("", "use crate::error::Error;\n", "use crate::log::Log;\n", &[]);
    // Two files may use each other, and so may a directory and its own files.
    check_files("use crate::read::R;\n", "use super::Log;\n", "use crate::error::E;\n", &[]);
    // Tests and doc comments may refer to any module.
    check_files(
        "",
        "use crate::read::R;\n",
        "//! [`crate::log`]\n#[cfg(test)]\nmod tests { use crate::log::Log; }\n",
        &[],
    );
    let expected = "crates/wal/src/read.rs:1: `read` uses `log` uses `read`";
    check_files("", "use crate::read::{self, R};\n", "use crate::log::Log;\n", &[expected]);
    // The re-export in the crate root must not hide a dependency.
    check_files("", "use crate::read::{self, R};\n", "fn f(log: crate::Log) {}\n", &[]);
    check_files("", "use crate::read::{self, R};\n", "fn f() { crate::Log::new() }\n", &[expected]);
    let expected = "crates/wal/src/log/tail.rs:1: `log` uses `error` uses `read` uses `log`";
    check_files(
        "fn f() { crate::read::f() }\n",
        "use super::super::error::{A, B};\n",
        "use crate::log::{Log, tail};\n",
        &[expected],
    );
}

#[test]
fn dirs_have_few_modules() {
    let declared = |count: usize| {
        let names = (0..count).map(|number| format!("mod m{number};\n"));
        names.fold("//! Docs.\n#![forbid(unsafe_code)]\n".to_owned(), |text, line| text + &line)
    };
    let paths: Vec<String> = (0..16).map(|number| format!("crates/wal/src/m{number}.rs")).collect();
    let files = || paths.iter().map(|path| (path.as_str(), ""));
    let (full, over) = (declared(15), declared(16));
    check(&modules(&full, &files().take(15).collect::<Vec<_>>()), &[]);
    let expected = "crates/wal/src/lib.rs:1: this directory has 16 modules, but the limit is 15";
    check(&modules(&over, &files().collect::<Vec<_>>()), &[expected]);
}

/// A sim whose library has 6 lines beside those of `run`, and whose command has 2. `record` begins in line 6.
#[track_caller]
fn check_tiers(run: &str, record: &str, expected: &[&str]) {
    let root =
        "//! Docs.\n#![forbid(unsafe_code)]\nmod command;\nmod kernel;\nmod run;\npub use command::Search;\n";
    let manifest = manifest("crates/sim", &format!("[package.metadata.lines]\n{record}"));
    let files = [
        ("crates/sim/Cargo.toml", &*manifest),
        ("crates/sim/src/lib.rs", root),
        ("crates/sim/src/command.rs", "pub use crate::kernel::Note;\npub struct Search;\n"),
        ("crates/sim/src/kernel.rs", ""),
        ("crates/sim/src/run.rs", run),
    ];
    check(&files, expected);
}

#[test]
fn the_library_of_sim_does_not_import_the_command() {
    let record = "library = 7\ncommand = 2\n";
    check_tiers("use crate::kernel::Note;\n", record, &[]);
    for import in [
        "use crate::command::Search;",
        "use crate::Search;",
        "use crate::{command::Note};",
        "use super::command::Note;",
        "fn f() { crate::command::Search::run() }",
    ] {
        check_tiers(import, record, &["crates/sim/src/run.rs:1: the library must not import `command`"]);
    }
}

#[test]
fn the_library_of_sim_does_not_ask_for_a_lone_command() {
    let run = "fn f() -> bool { matches!(kind, TestKind::Lone { .. }) }";
    check_tiers(run, "library = 7\ncommand = 2\n", &["crates/sim/src/run.rs:1: the library must not ask"]);
}

#[test]
fn each_tier_of_sim_has_its_recorded_size() {
    let run = "fn f() {}\n#[cfg(test)]\nmod tests {\n}\n";
    check_tiers(run, "library = 7\ncommand = 52\n", &[]);
    for (record, expected) in [
        ("library = 6\ncommand = 2\n", "crates/sim/Cargo.toml:6: sim's tier `library` has 7 lines"),
        ("library = 7\ncommand = 1\n", "crates/sim/Cargo.toml:7: sim's tier `command` has 2 lines"),
        ("library = 58\ncommand = 2\n", "crates/sim/Cargo.toml:6: sim's tier `library` has 7 lines"),
        ("library = 7\n", "crates/sim/Cargo.toml:1: sim's tier `command` has 2 lines"),
    ] {
        check_tiers(run, record, &[expected]);
    }
}
