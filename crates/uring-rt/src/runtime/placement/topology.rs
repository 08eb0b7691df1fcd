//! Groups processors by core, package and memory node, as sysfs describes them; see the kernel's `cputopology.rst`.

use std::collections::BTreeMap;
use std::fmt;

use super::{CpuSet, Tree};

/// The online processors, in the order of their location.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Topology(Vec<CpuLocation>);

/// The location of a processor. In sorted order, neighbours are near to each other.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct CpuLocation {
    node: u32,
    package: i32,
    /// The first thread of its core, which identifies the core.
    core: u32,
    cpu: u32,
    /// Whether this process may use it.
    is_allowed: bool,
}

impl Topology {
    /// Reads the topology from the contents of [`files`]. If the list of online processors is missing, the `allowed`
    /// ones are used. A processor without information counts as node 0, package 0, and a core with one thread.
    pub(super) fn parse(tree: &Tree, allowed: &CpuSet) -> Self {
        let online = set(tree, ONLINE).unwrap_or_else(|| allowed.clone());
        let nodes: Vec<(u32, CpuSet)> = set(tree, NODES)
            .unwrap_or_default()
            .iter()
            .filter_map(|node| Some((node, set(tree, &node_file(node))?)))
            .collect();
        let location = |cpu: u32| {
            let [package, siblings] = cpu_files(cpu);
            let node = nodes.iter().find(|(_, cpus)| cpus.contains(cpu)).map_or(0, |(node, _)| *node);
            let package = tree.get(&package).and_then(|text| text.trim().parse().ok()).unwrap_or(0);
            let core = set(tree, &siblings).and_then(|cpus| cpus.iter().next()).unwrap_or(cpu);
            CpuLocation { node, package, core, cpu, is_allowed: allowed.contains(cpu) }
        };
        let mut locations: Vec<CpuLocation> = online.iter().map(location).collect();
        locations.sort();
        Self(locations)
    }

    /// Returns the usable processors, ordered so that each is near to the one before.
    pub(super) fn packed(&self) -> Vec<u32> {
        self.usable().map(|location| location.cpu).collect()
    }

    /// Returns the usable processors, ordered so that the first ones are far from each other. The order begins with the
    /// first threads of the first cores of all packages in all nodes. Then come those of the second cores, and so on.
    /// The second threads of all cores come last.
    pub(super) fn spread(&self) -> Vec<u32> {
        // The number of threads seen so far per core, the cores seen per package, and the packages seen per node.
        let mut threads: BTreeMap<u32, usize> = BTreeMap::new();
        let mut cores: BTreeMap<(u32, i32), Vec<u32>> = BTreeMap::new();
        let mut packages: BTreeMap<u32, Vec<i32>> = BTreeMap::new();
        let mut ranked: Vec<_> = self
            .usable()
            .map(|location| {
                let thread = threads.entry(location.core).or_default();
                let rank_of_thread = std::mem::replace(thread, *thread + 1);
                let rank_of_core =
                    rank(cores.entry((location.node, location.package)).or_default(), &location.core);
                let rank_of_package = rank(packages.entry(location.node).or_default(), &location.package);
                (rank_of_thread, rank_of_core, rank_of_package, location.node, location.cpu)
            })
            .collect();
        ranked.sort_unstable();
        ranked.into_iter().map(|(.., cpu)| cpu).collect()
    }

    /// Prints one line per node, package and core.
    pub(super) fn draw(&self, f: &mut fmt::Formatter<'_>, is_usable: impl Fn(u32) -> bool) -> fmt::Result {
        let mut before: Option<&CpuLocation> = None;
        for location in &self.0 {
            let is_new_node = before.is_none_or(|before| before.node != location.node);
            let is_new_package =
                is_new_node || before.is_none_or(|before| before.package != location.package);
            let is_new_core = is_new_package || before.is_none_or(|before| before.core != location.core);
            if is_new_core && before.is_some() {
                writeln!(f)?;
            }
            if is_new_node {
                writeln!(f, "node {}", location.node)?;
            }
            if is_new_package {
                writeln!(f, "  package {}", location.package)?;
            }
            if is_new_core {
                write!(f, "    core:")?;
            }
            let note = if is_usable(location.cpu) { "" } else { " (not usable)" };
            write!(f, " cpu {}{note}", location.cpu)?;
            before = Some(location);
        }
        writeln!(f)
    }

    fn usable(&self) -> impl Iterator<Item = &CpuLocation> {
        self.0.iter().filter(|location| location.is_allowed)
    }
}

/// Returns the paths of the files to read, once the lists of online processors and nodes are in `tree`.
pub(super) fn files(tree: &Tree, allowed: &CpuSet) -> Vec<String> {
    let online = set(tree, ONLINE).unwrap_or_else(|| allowed.clone());
    let nodes = set(tree, NODES).unwrap_or_default();
    online.iter().flat_map(cpu_files).chain(nodes.iter().map(node_file)).collect()
}

/// Returns the position of `one` in `seen`, and appends it if it is missing.
fn rank<T: PartialEq + Copy>(seen: &mut Vec<T>, one: &T) -> usize {
    let found = seen.iter().position(|other| other == one);
    found.unwrap_or_else(|| {
        seen.push(*one);
        seen.len() - 1
    })
}

fn set(tree: &Tree, path: &str) -> Option<CpuSet> {
    tree.get(path)?.parse().ok()
}

fn cpu_files(cpu: u32) -> [String; 2] {
    let dir = format!("/sys/devices/system/cpu/cpu{cpu}/topology");
    [format!("{dir}/physical_package_id"), format!("{dir}/thread_siblings_list")]
}

fn node_file(node: u32) -> String {
    format!("/sys/devices/system/node/node{node}/cpulist")
}

const ONLINE: &str = "/sys/devices/system/cpu/online";
const NODES: &str = "/sys/devices/system/node/online";
