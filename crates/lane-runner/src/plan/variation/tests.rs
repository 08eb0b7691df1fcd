//! A variation depends only on its number, and neighbours differ.

use std::collections::{BTreeMap, BTreeSet};

use super::{Rng, Variation, differences, heap_block_count};
use crate::plan::capabilities::Capabilities;

/// A machine that can vary everything.
fn machine(cpu_count: usize) -> Capabilities {
    Capabilities { other_file_system: Some("/dev/shm".into()), ..Capabilities::new(cpu_count) }
}

#[test]
fn iteration_determines_the_variation() {
    for number in [0, 1, 99, u32::MAX] {
        assert_eq!(Variation::draw(number, &machine(4)), Variation::draw(number, &machine(4)));
        assert_eq!(
            Variation::draw(number, &machine(4)).current_directory(),
            Variation::draw(number, &machine(4)).current_directory()
        );
    }
}

/// Every condition differs between any two neighbours, so `--iterations 2` is already a test.
#[test]
fn neighbours_differ_in_every_respect() {
    for number in 0..100 {
        let (left, right) = (Variation::draw(number, &machine(2)), Variation::draw(number + 1, &machine(2)));
        let differing = differences(&left, &right).len();
        assert_eq!(differing, left.describe().len(), "{number}: {:?}", differences(&left, &right));
    }
}

#[test]
fn a_hundred_runs_see_every_value() {
    let mut seen: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for number in 0..100 {
        for (what, value) in Variation::draw(number, &machine(4)).describe() {
            seen.entry(what).or_default().insert(value);
        }
    }
    let counts: Vec<_> = seen.iter().map(|(what, values)| format!("{what}: {}", values.len())).collect();
    expect_test::expect![[r#"
        CPUs: 4
        age added to a command's files: 5
        current directory: 100
        extra environment: 94
        file system of temporary files: 2
        heap blocks before the lane: 100
        heap fill (MALLOC_PERTURB_): 7
        home directory (HOME, XDG_*): 100
        locale (LANG, LC_ALL): 5
        modes of a command's files: 5
        order of a command's files: 3
        temporary directory (TMPDIR): 100
        terminal (COLUMNS, LINES, TERM, NO_COLOR): 30
        thread counts (RAYON_NUM_THREADS, ..): 5
        time zone (TZ): 8
        umask: 4
        user: 3"#]]
    .assert_eq(&counts.join("\n"));
}

#[test]
fn no_run_is_without_a_cpu() {
    for cpu_count in 0..5 {
        for number in 0..20 {
            let cpus = Variation::draw(number, &machine(cpu_count)).cpus();
            assert!((1..=cpus.available).contains(&cpus.count), "{cpus:?}");
            assert!(cpus.first < cpus.available, "{cpus:?}");
        }
    }
}

#[test]
fn variable_names_are_valid() {
    for number in 0..200 {
        for (key, value) in Variation::draw(number, &machine(2)).environment() {
            assert!(!key.is_empty() && !key.contains(['=', '\0']), "{key}");
            assert!(!value.contains('\0'), "{key}");
        }
    }
}

/// The published first draws of SplitMix64 with seed 1234567.
#[test]
fn rng_is_splitmix() {
    let mut rng = Rng(1_234_567);
    assert_eq!([rng.next(), rng.next()], [6_457_827_717_110_365_317, 3_203_168_211_198_807_973]);
}

#[test]
fn heaps_differ_in_size() {
    let counts: BTreeSet<_> = (0..10)
        .map(|number| heap_block_count(&mut Variation::draw(number, &machine(1)).heap_rng()))
        .collect();
    assert!(counts.len() > 8, "{counts:?}");
}

/// Conditions that cannot vary on a machine are not listed as varied.
#[test]
fn unavailable_factors_are_not_varied() {
    let poor = Capabilities {
        missing_locales: vec![
            "en_US.UTF-8".into(),
            "de_DE.UTF-8".into(),
            "tr_TR.UTF-8".into(),
            "C.UTF-8".into(),
        ],
        fills_heap: false,
        ..Capabilities::new(1)
    };
    let lacking =
        ["locale (LANG, LC_ALL)", "heap fill (MALLOC_PERTURB_)", "CPUs", "file system of temporary files"];
    for number in 0..20 {
        let differences = differences(&Variation::draw(number, &poor), &Variation::draw(number + 1, &poor));
        assert!(
            lacking.iter().all(|what| !differences.iter().any(|line| line.starts_with(what))),
            "{differences:?}"
        );
    }
    assert_eq!(poor.not_varied().len(), lacking.len());
    assert_eq!(machine(2).not_varied(), [""; 0]);
}
