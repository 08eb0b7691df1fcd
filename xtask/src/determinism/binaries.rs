//! Chooses the lane binaries for a command line, so that only the crates of the chosen lanes are built.

use std::ffi::OsString;

use crate::lanes::{CRATES, MIXED, owner, package};

/// A lane binary. Its package has the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Binary {
    /// The lanes of one crate, whose names begin with this word and a slash.
    OfCrate(&'static str),
    /// All lanes. After other binaries, it runs those that are left, so that no lane can be missed.
    Whole,
}

impl Binary {
    pub(super) fn name(self) -> String {
        match self {
            Self::OfCrate(name) => package(name),
            Self::Whole => "samestep-lanes".to_owned(),
        }
    }

    /// Whether the binary is needed for `--lane filter`.
    fn is_needed_for(self, filter: &str) -> bool {
        let owner = owner(filter);
        match self {
            Self::OfCrate(name) => owner == Some(name),
            Self::Whole => owner.is_none() || MIXED.iter().any(|mixed| mixed.starts_with(filter)),
        }
    }
}

/// The binaries to run for `args`, in order, each with its arguments.
pub(super) fn choose(args: &[OsString]) -> Vec<(Binary, Vec<OsString>)> {
    let alone = |binary| vec![(binary, args.to_vec())];
    let has = |options: &[&str]| args.iter().any(|arg| options.contains(&option_name(arg)));
    let command = command(args);
    if command == Some("merge") || has(&["--help", "-h"]) {
        return alone(Binary::OfCrate(CRATES[0]));
    }
    let (mut filters, others) = split_filters(args);
    if command == Some("show") {
        filters.extend(args.get(1).map(|lane| lane.to_string_lossy().into_owned()));
    }
    let binaries = CRATES.map(Binary::OfCrate).into_iter().chain([Binary::Whole]);
    let needed: Vec<Binary> = binaries
        .filter(|binary| filters.is_empty() || filters.iter().any(|filter| binary.is_needed_for(filter)))
        .collect();
    match needed[..] {
        // `bisect` builds the same package at old commits, which have only this one.
        _ if command == Some("bisect") => alone(Binary::Whole),
        [binary] => alone(binary),
        _ if command.is_some() || has(NEED_ONE_BINARY) => alone(Binary::Whole),
        _ => {
            let with_own_filters = |binary: Binary| {
                let own = filters.iter().filter(|filter| binary.is_needed_for(filter));
                let own = own.map(|filter| OsString::from(format!("--lane={filter}")));
                (binary, own.chain(others.iter().cloned()).collect())
            };
            needed.into_iter().map(with_own_filters).collect()
        }
    }
}

/// The command in `args`, such as `show`. A check has none.
pub(super) fn command(args: &[OsString]) -> Option<&str> {
    args.first()?.to_str().filter(|word| !word.starts_with('-'))
}

/// The argument without its value, if it has the form `--name=value`.
fn option_name(arg: &OsString) -> &str {
    arg.to_str().and_then(|arg| arg.split('=').next()).unwrap_or_default()
}

/// The values of `--lane`, and all other arguments.
fn split_filters(args: &[OsString]) -> (Vec<String>, Vec<OsString>) {
    let mut filters = Vec::new();
    let mut others = Vec::new();
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        if let Some(filter) = arg.to_string_lossy().strip_prefix("--lane=") {
            filters.push(filter.to_owned());
        } else if arg == "--lane"
            && let Some(filter) = args.next()
        {
            filters.push(filter.to_string_lossy().into_owned());
        } else {
            others.push(arg.clone());
        }
    }
    (filters, others)
}

/// With these options, a binary cannot pass its results to the next.
const NEED_ONE_BINARY: &[&str] =
    &["--asan", "--builds", "--failed", "--list", "--race", "--show", "--worker"];

#[cfg(test)]
mod tests {
    use std::ffi::{OsStr, OsString};
    use std::path::Path;

    use super::{Binary, CRATES, choose};
    use crate::workspace::root;

    fn chosen(line: &str) -> String {
        let args: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
        let render = |(binary, args): (Binary, Vec<OsString>)| {
            let name = binary.name().replace("samestep-lanes-", "").replace("samestep-lanes", "whole");
            format!("{name}({})", args.join(OsStr::new(" ")).display())
        };
        choose(&args).into_iter().map(render).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn each_binary_gets_its_own_lanes() {
        for (line, expected) in [
            ("", "wal() emission() lmdb() sim() uring() whole()"),
            ("--lane sim/ --bless --lane=wal/a", "wal(--lane=wal/a --bless) sim(--lane=sim/ --bless)"),
            ("--lane emission/", "emission(--lane=emission/) whole(--lane=emission/)"),
            ("--lane no/such --lane wal/", "wal(--lane=wal/) whole(--lane=no/such)"),
        ] {
            assert_eq!(chosen(line), expected);
        }
    }

    #[test]
    fn one_binary_gets_the_line_unchanged() {
        for (line, binary) in [
            ("--lane wal/ --iterations 2", "wal"),
            ("--race --lane=wal/a --lane wal/b", "wal"),
            ("--lane emission/crash-points", "emission"),
            ("--lane emission/raft-simulated", "whole"),
            ("--lane guest/shop", "whole"),
            ("--lane wal", "whole"),
            ("--lane wal/ --lane sim/ --worker=other", "whole"),
            ("--list", "whole"),
            ("--failed", "whole"),
            ("--help", "wal"),
            ("merge 1.json 2.json", "wal"),
            ("show lmdb/replay --seed 2", "lmdb"),
            ("show --seed 2 lmdb/replay", "whole"),
            ("soak --for 1s", "whole"),
            ("soak --for 1s --lane sim/", "sim"),
            ("bisect --good v1 --lane wal/a", "whole"),
        ] {
            assert_eq!(chosen(line), format!("{binary}({line})"));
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
                    Binary::OfCrate(name).is_needed_for(lane),
                    "{lane}"
                );
            }
        }
    }
}
