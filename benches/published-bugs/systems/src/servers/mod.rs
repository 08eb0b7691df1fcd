//! Installed servers, each with an adapter for the workload of a set.

mod connection;
pub(crate) mod etcd;
pub(crate) mod nats;
pub(crate) mod postgres;
mod redis;
pub(crate) mod sentinel;

use std::path::{Path, PathBuf};

use samestep_guest::Program;
use samestep_sim::{Node, SimContext, Test};

/// Adds servers that run the result of `program`. A server that exits with an error fails the run.
fn add_servers<'a>(
    test: &'a mut Test,
    name: &str,
    count: usize,
    program: impl Fn(&SimContext) -> Program + 'static,
) -> Node<'a> {
    test.node(name, count, move |node| {
        let program = program(&node).stop_when(node.shutdown().requested());
        async move { Ok(program.run(node.providers()).await?) }
    })
}

/// The path of an executable of a release.
///
/// # Panics
///
/// If the release is not installed.
fn executable(release: &str, name: &str) -> PathBuf {
    let path = Path::new(PACKAGE_DIRECTORY).join("target/servers").join(release).join("bin").join(name);
    assert!(path.is_file(), "{release} is not installed: run `./install {release}`");
    path
}

/// The path of a configuration file.
fn file(name: &str) -> PathBuf {
    Path::new(PACKAGE_DIRECTORY).join("files").join(name)
}

const PACKAGE_DIRECTORY: &str = env!("CARGO_MANIFEST_DIR");
