//! A variation depends only on its number, and a check combines all pairs of values.

use std::collections::{BTreeMap, BTreeSet};

use super::{Rng, Variation, differences};
use crate::plan::capabilities::Capabilities;
use crate::plan::factor::Factor;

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

/// Every condition differs between the first iterations, so `--iterations 2` is already a test.
#[test]
fn the_first_neighbours_differ_in_every_respect() {
    for number in 0..3 {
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
        heap before the lane: 100
        heap fill (MALLOC_PERTURB_): 7
        home directory (HOME, XDG_*): 100
        locale (LANG, LC_ALL): 5
        modes of a command's files: 5
        order of a command's files: 3
        temporary directory (TMPDIR): 100
        terminal (COLUMNS, LINES, TERM, NO_COLOR): 28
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

/// The value of each condition that has few values, as a run gets it.
fn conditions(variation: &Variation) -> Vec<(String, String)> {
    let variables =
        ["TZ", "LANG", "USER", "COLUMNS", "TERM", "NO_COLOR", "MALLOC_PERTURB_", "OMP_NUM_THREADS"];
    let environment: BTreeMap<_, _> = variation.environment().into_iter().collect();
    let cpus = variation.cpus();
    // On a large machine, the counts between one and all are one value.
    let cpu_count =
        if cpus.available > 8 && cpus.count < cpus.available { cpus.count.min(2) } else { cpus.count };
    let others = [
        ("umask", variation.umask().to_string()),
        ("file system", format!("{:?}", variation.other_file_system())),
        ("CPUs", cpu_count.to_string()),
        ("arena", variation.heap().shares_arena.to_string()),
        ("depth", variation.current_directory().components().count().to_string()),
        ("file age", format!("{:?}", variation.file_age())),
        ("file order", format!("{:?}", variation.file_order())),
        ("file modes", format!("{:?}", variation.checkout_umask())),
    ];
    let variables = variables.map(|key| (key, format!("{:?}", environment.get(key))));
    variables.into_iter().chain(others).map(|(name, value)| (name.to_owned(), value)).collect()
}

#[test]
fn each_hundred_runs_combine_all_pairs_of_values() {
    for (cpu_count, first) in
        [(2, 0), (3, 0), (4, 0), (5, 0), (6, 0), (7, 0), (8, 0), (64, 0), (2, 100), (8, 900)]
    {
        let machine = machine(cpu_count);
        let runs: Vec<_> =
            (first..first + 100).map(|number| conditions(&Variation::draw(number, &machine))).collect();
        let count = |columns: &[usize]| {
            runs.iter()
                .map(|run| columns.iter().map(|it| &run[*it].1).collect::<Vec<_>>())
                .collect::<BTreeSet<_>>()
                .len()
        };
        for (left, right) in (0..runs[0].len()).flat_map(|left| (0..left).map(move |right| (left, right))) {
            let names = [&runs[0][left].0, &runs[0][right].0];
            assert!(count(&[left]) > 1, "{names:?}");
            assert_eq!(
                count(&[left, right]),
                count(&[left]) * count(&[right]),
                "{names:?}, {cpu_count} CPUs"
            );
        }
    }
}

/// A merge derives the conditions of each run from its number.
#[test]
fn the_reports_of_earlier_releases_keep_their_cycles() {
    let machine: Capabilities = serde_json::from_str(r#"{"cpu_count": 16}"#).unwrap();
    let variation = Variation::draw(28, &machine);
    assert_eq!((variation.value(Factor::TimeZone), variation.cpus().count), ("<+14>-14".to_owned(), 4));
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
