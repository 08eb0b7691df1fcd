//! Chooses the lane binary for a command line, so that the lanes of one crate need no build of the others.

use std::ffi::OsString;

use crate::lanes::{CRATES, MIXED, owner, package};

/// A lane binary. Its package has the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Binary {
    /// The lanes of one crate, whose names begin with this word and a slash.
    OfCrate(&'static str),
    /// All lanes.
    Whole,
}

impl Binary {
    pub(super) fn name(self) -> String {
        match self {
            Self::OfCrate(name) => package(name),
            Self::Whole => "samestep-lanes".to_owned(),
        }
    }

    /// The smallest binary that has all lanes of `--lane filter`.
    fn of(filter: &str) -> Self {
        let reaches_mixed = MIXED.iter().any(|mixed| mixed.starts_with(filter));
        owner(filter).filter(|_| !reaches_mixed).map_or(Self::Whole, Self::OfCrate)
    }
}

/// The binary to run for `args`.
pub(super) fn choose(args: &[OsString]) -> Binary {
    let command = command(args);
    if command == Some("merge") || args.iter().any(|arg| arg == "--help" || arg == "-h") {
        return Binary::OfCrate(CRATES[0]);
    }
    let mut filters = filters(args);
    if command == Some("show") {
        filters.extend(args.get(1).map(|lane| lane.to_string_lossy().into_owned()));
    }
    let mut needed: Vec<Binary> = filters.iter().map(|filter| Binary::of(filter)).collect();
    needed.dedup();
    match needed[..] {
        // `bisect` builds the same package at old commits, which have only the whole binary.
        [binary] if command != Some("bisect") => binary,
        _ => Binary::Whole,
    }
}

/// The command in `args`, such as `show`. A check has none.
pub(super) fn command(args: &[OsString]) -> Option<&str> {
    args.first()?.to_str().filter(|word| !word.starts_with('-'))
}

/// The values of `--lane`.
fn filters(args: &[OsString]) -> Vec<String> {
    let mut filters = Vec::new();
    let mut args = args.iter().map(|arg| arg.to_string_lossy());
    while let Some(arg) = args.next() {
        if arg == "--lane" {
            filters.extend(args.next().map(String::from));
        } else {
            filters.extend(arg.strip_prefix("--lane=").map(String::from));
        }
    }
    filters
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;
    use std::path::Path;

    use super::{Binary, CRATES, choose};
    use crate::workspace::root;

    #[test]
    fn the_smallest_binary_with_all_chosen_lanes_runs() {
        let (whole, of) = (Binary::Whole, Binary::OfCrate);
        for (line, binary) in [
            ("", whole),
            ("--lane wal/ --iterations 2", of("wal")),
            ("--race --lane=wal/a --lane wal/b", of("wal")),
            ("--lane sim/ --bless --lane=wal/a", whole),
            ("--lane no/such --lane wal/", whole),
            ("--lane emission/", whole),
            ("--lane emission/crash-points", of("emission")),
            ("--lane emission/raft-simulated", whole),
            ("--lane guest/shop", whole),
            ("--lane wal", whole),
            ("--list", whole),
            ("--failed", whole),
            ("--help", of("wal")),
            ("merge 1.json 2.json", of("wal")),
            ("show lmdb/replay --seed 2", of("lmdb")),
            ("show --seed 2 lmdb/replay", whole),
            ("soak --for 1s", whole),
            ("soak --for 1s --lane sim/", of("sim")),
            ("bisect --good v1 --lane wal/a", whole),
        ] {
            let args: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
            assert_eq!(choose(&args), binary, "{line}");
        }
    }

    /// The texts of all files below `path`.
    fn source(path: &Path) -> String {
        match std::fs::read_dir(path) {
            Ok(entries) => entries.map(|entry| source(&entry.unwrap().path())).collect(),
            Err(_) => std::fs::read_to_string(path).unwrap(),
        }
    }

    /// Otherwise `--lane NAME` would not find the lane.
    #[test]
    fn each_lane_is_in_the_source_of_its_binary() {
        let lock = std::fs::read_to_string(root().join("determinism.lock")).unwrap();
        for name in CRATES {
            let source = source(&root().join(format!("lanes/{name}/src")));
            for line in lock.lines().filter(|line| !line.starts_with('#')) {
                let lane = line.split(' ').next().unwrap();
                assert_eq!(
                    source.contains(&format!("\"{lane}\"")),
                    Binary::of(lane) == Binary::OfCrate(name),
                    "{lane}"
                );
            }
        }
    }
}
