//! The digests of the mounted files that a shard has read. Shards that ran different code do not merge as a pass.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};

use samestep_compose::Project;
use samestep_sim::command::Findings;

use super::Input;

/// Adds the digests of the files that are new in `findings`, by their names in the services.
pub(crate) fn add(digests: &mut BTreeMap<String, u32>, project: &Project, findings: &Findings) {
    if digests.is_empty() && findings.configuration != 0 {
        add_paths(digests, project, &findings.files_without_faults);
        // A checkout can also lack a file, such as a new test.
        let names = crc32fast::hash(format!("{:?}", digests.keys()).as_bytes());
        digests.insert("the project: the same run has read other files".to_owned(), names);
    }
    add_paths(digests, project, &findings.tally.files);
}

fn add_paths(digests: &mut BTreeMap<String, u32>, project: &Project, paths: &BTreeSet<String>) {
    let mounts = project.mounts();
    // Python's bytecode has the time of its checkout.
    for path in paths
        .iter()
        .map(Path::new)
        .filter(|path| path.is_file() && path.iter().all(|part| part != "__pycache__"))
    {
        let found =
            mounts.iter().find_map(|(target, source)| Some((target, path.strip_prefix(source).ok()?)));
        let Some((target, rest)) = found else { continue };
        let name = target.iter().chain(rest).collect::<PathBuf>().display().to_string();
        digests.entry(name).or_insert_with(|| {
            // With `vary`, one name can have several sources, of which a shard may have read only one.
            let sources = mounts.iter().filter(|(other, _)| other == target);
            let files = sources.map(|(_, source)| source.iter().chain(rest).collect::<PathBuf>());
            files
                .filter(|file| file.is_file())
                .filter_map(|file| digest(&file).ok())
                .fold(0, u32::wrapping_add)
        });
    }
}

/// A sentence for each report that has read another version of a file than an earlier one.
pub(super) fn conflicts(inputs: &[Input]) -> Vec<String> {
    let (mut firsts, mut problems) = (BTreeMap::new(), Vec::new());
    for (path, report) in inputs {
        let mut problem = None;
        for (name, digest) in report.shard.iter().flat_map(|shard| &shard.files) {
            let (expected, first) = *firsts.entry(name).or_insert((digest, path));
            if expected != digest && problem.is_none() {
                let [first, path] = [first, path].map(|it| it.display());
                problem = Some(format!("{first} and {path} tested different versions of {name}"));
            }
        }
        problems.extend(problem);
    }
    problems
}

/// The CRC-32. A small file may be a password, which 16 bits do not identify.
fn digest(path: &Path) -> io::Result<u32> {
    let (mut reader, mut hasher) = (BufReader::new(File::open(path)?), crc32fast::Hasher::new());
    while let count @ 1.. = reader.fill_buf()?.len() {
        hasher.update(reader.buffer());
        reader.consume(count);
    }
    Ok(hasher.finalize() & if path.metadata()?.len() <= SMALL_BYTES_MAX { 0xffff } else { u32::MAX })
}

const SMALL_BYTES_MAX: u64 = 1024;
