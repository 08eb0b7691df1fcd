//! The search for forbidden cycles, and their names.
//!
//! Each class of cycles has a search. It takes an edge, and looks for the shortest way back that the class allows.
//! Components rule out most edges at once. Except for G-single, every other edge does close a cycle. So the first
//! attempt of each search decides the verdict, and the limits affect only the choice of examples.
//!
//! Snapshot isolation allows exactly those cycles that have two adjacent anti-dependencies (Cerone and Gotsman,
//! "Analysing Snapshot Isolation", 2016). To avoid them, a search runs on two vertices per node: `2 * node`, and
//! `2 * node + 1` for an arrival by an anti-dependency. No anti-dependency leaves the second one.

use std::collections::{BTreeMap, VecDeque};

use super::Isolation;
use super::components::{NONE, components};
use super::graph::{Edge, Graph, Kind};
use super::interned::Interned;
use crate::checkers::error::Anomaly;

/// A search starts no new attempt after this many steps per edge of the graph, plus [`STEPS_MIN`].
const STEPS_PER_EDGE: usize = 4;
const STEPS_MIN: usize = 100_000;
/// Number of examples of its class among which a search chooses the shortest.
const EXAMPLES_MAX: usize = 100;

/// The classes of cycles, the gravest first. A cycle is in exactly one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    G0,
    G1c,
    GSingle,
    GNonadjacent,
    G2,
}

impl Class {
    const ALL: [Self; 5] = [Self::G0, Self::G1c, Self::GSingle, Self::GNonadjacent, Self::G2];

    fn of(cycle: &[Edge]) -> Self {
        let is_anti = |index: usize| cycle[index % cycle.len()].kind == Kind::ReadWrite;
        match (0..cycle.len()).filter(|&index| is_anti(index)).count() {
            0 if cycle.iter().any(|edge| edge.kind == Kind::WriteRead) => Self::G1c,
            0 => Self::G0,
            1 => Self::GSingle,
            _ if (0..cycle.len()).any(|index| is_anti(index) && is_anti(index + 1)) => Self::G2,
            _ => Self::GNonadjacent,
        }
    }

    fn is_forbidden(self, isolation: Isolation) -> bool {
        match isolation {
            Isolation::ReadCommitted => self <= Self::G1c,
            Isolation::Snapshot | Isolation::StrongSnapshot => self <= Self::GNonadjacent,
            Isolation::Serializable | Isolation::StrictSerializable => true,
        }
    }

    /// A kind of edge that each cycle of this class has.
    fn defining_kind(self) -> Kind {
        match self {
            Self::G0 => Kind::WriteWrite,
            Self::G1c => Kind::WriteRead,
            Self::GSingle | Self::GNonadjacent | Self::G2 => Kind::ReadWrite,
        }
    }

    fn anomaly(self, real_time: bool) -> Anomaly {
        let (plain, with_real_time) = match self {
            Self::G0 => (Anomaly::G0, Anomaly::G0Realtime),
            Self::G1c => (Anomaly::G1c, Anomaly::G1cRealtime),
            Self::GSingle => (Anomaly::GSingle, Anomaly::GSingleRealtime),
            Self::GNonadjacent => (Anomaly::GNonadjacent, Anomaly::GNonadjacentRealtime),
            Self::G2 => (Anomaly::G2, Anomaly::G2Realtime),
        };
        if real_time { with_real_time } else { plain }
    }
}

/// Returns a short cycle for each anomaly that it finds, and at least one if the graph has a forbidden cycle.
pub(super) fn find(
    history: &Interned<'_>,
    graph: &Graph,
    isolation: Isolation,
) -> BTreeMap<Anomaly, Vec<Edge>> {
    let mut found = BTreeMap::new();
    if let Some(cycle) = graph.lost_update.filter(|_| Class::GSingle.is_forbidden(isolation)) {
        found.insert(Anomaly::GSingle, cycle.to_vec());
    }
    let mut searches = Vec::new();
    for class in Class::ALL.into_iter().filter(|class| class.is_forbidden(isolation)) {
        searches.push(Paths { graph, class, real_time: false });
        searches.extend(isolation.respects_real_time().then_some(Paths { graph, class, real_time: true }));
    }
    // The last search allows the paths of all others.
    if searches.last().is_some_and(|&paths| Search::new(paths).is_acyclic()) {
        return found;
    }
    for paths in searches {
        let mut search = Search::new(paths);
        let mut examples = 0;
        for edge in graph.edges().iter().filter(|edge| edge.kind == paths.class.defining_kind()) {
            if examples == EXAMPLES_MAX || search.steps > STEPS_MIN + STEPS_PER_EDGE * graph.edges().len() {
                break;
            }
            let Some(walk) = search.close(edge) else { continue };
            let (anomaly, cycle) = name(history, graph, isolation, simple_cycle(&walk));
            examples += usize::from(anomaly == paths.class.anomaly(paths.real_time));
            if found.get(&anomaly).is_none_or(|shortest| cycle.len() < shortest.len()) {
                found.insert(anomaly, cycle);
            }
        }
    }
    assert!(!found.is_empty(), "some search closes a cycle in a graph that has one");
    found
}

/// Returns the first loop of a closed walk, or the whole walk if no transaction repeats.
///
/// A shortest walk returns to a transaction only to leave it by an anti-dependency that was barred at first. The loop
/// therefore neither begins nor ends with an anti-dependency, and has no two adjacent ones.
fn simple_cycle(walk: &[usize]) -> &[usize] {
    let mut indexes = BTreeMap::new();
    let repeat = walk.iter().enumerate().find_map(|(index, node)| Some(indexes.insert(node, index)?..index));
    repeat.map_or(walk, |range| &walk[range])
}

/// Chooses the edges that give a cycle of transactions its gravest class. Real time is the last resort.
fn name(
    history: &Interned<'_>,
    graph: &Graph,
    isolation: Isolation,
    nodes: &[usize],
) -> (Anomaly, Vec<Edge>) {
    let pairs = nodes.iter().copied().zip(nodes.iter().copied().cycle().skip(1));
    let plain: Option<Vec<_>> = pairs.clone().map(|(from, to)| graph.dependency(from, to)).collect();
    if let Some(cycle) = plain.filter(|cycle| Class::of(cycle).is_forbidden(isolation)) {
        return (Class::of(&cycle).anomaly(false), cycle);
    }
    let first_edge = |(from, to): (usize, usize)| {
        let precedes = history.transactions[from].precedes(&history.transactions[to]);
        let edges = graph.dependency(from, to).into_iter().chain(precedes.then(|| Edge::real_time(from, to)));
        edges.min().expect("the search follows edges")
    };
    let cycle: Vec<_> = pairs.map(first_edge).collect();
    let class = Class::of(&cycle);
    assert!(
        isolation.respects_real_time() && class.is_forbidden(isolation),
        "a search finds only forbidden cycles"
    );
    (class.anomaly(true), cycle)
}

/// The paths that may lead from the end of a defining edge back to its start.
#[derive(Clone, Copy)]
struct Paths<'a> {
    graph: &'a Graph,
    class: Class,
    real_time: bool,
}

impl Paths<'_> {
    fn successors(self, vertex: usize) -> impl Iterator<Item = usize> {
        let after_anti = vertex % 2;
        self.graph.edges_from(vertex / 2).iter().filter_map(move |edge| match edge.kind {
            Kind::Onward => Some(2 * edge.to + after_anti),
            Kind::WriteWrite => Some(2 * edge.to),
            Kind::RealTime => self.real_time.then_some(2 * edge.to),
            Kind::WriteRead => (self.class >= Class::G1c).then_some(2 * edge.to),
            Kind::ReadWrite => {
                (self.class >= Class::GNonadjacent && after_anti == 0).then(|| self.arrival(edge))
            }
        })
    }

    /// The vertex at the end of a defining edge.
    fn arrival(self, edge: &Edge) -> usize {
        2 * edge.to + usize::from(self.class == Class::GNonadjacent)
    }
}

struct Search<'a> {
    paths: Paths<'a>,
    components: Vec<usize>,
    /// The vertex from which the current attempt reached each vertex.
    parents: Vec<Option<usize>>,
    steps: usize,
}

impl<'a> Search<'a> {
    fn new(paths: Paths<'a>) -> Self {
        let graph = paths.graph;
        // With the latest transaction first, the numbers of components roughly follow time. That keeps the attempts
        // for G-single among concurrent transactions.
        let transactions = (0..graph.nodes()).rev().filter(|&node| graph.is_transaction(node));
        let junctions = (0..graph.nodes()).filter(|&node| !graph.is_transaction(node));
        let roots = transactions.chain(junctions).map(|node| 2 * node);
        let components = components(2 * graph.nodes(), roots, |vertex| paths.successors(vertex));
        Self { paths, components, parents: vec![None; 2 * graph.nodes()], steps: 0 }
    }

    fn is_acyclic(&self) -> bool {
        (0..self.components.len()).all(|vertex| {
            let component = self.components[vertex];
            component == NONE || self.paths.successors(vertex).all(|next| self.components[next] != component)
        })
    }

    /// Returns the transactions of a shortest closed walk that begins with `edge`.
    fn close(&mut self, edge: &Edge) -> Option<Vec<usize>> {
        let graph = self.paths.graph;
        let (start, goal) = (self.paths.arrival(edge), 2 * edge.from);
        if self.components[start] < self.components[goal] {
            return None;
        }
        let mut reached = vec![start];
        let mut queue = VecDeque::from([start]);
        self.parents[start] = Some(start);
        while let Some(vertex) = queue.pop_front().filter(|_| self.parents[goal].is_none()) {
            self.steps += 1 + graph.edges_from(vertex / 2).len();
            for next in self.paths.successors(vertex) {
                if self.parents[next].is_none() && self.components[next] >= self.components[goal] {
                    self.parents[next] = Some(vertex);
                    reached.push(next);
                    // A junction adds nothing to the length.
                    if graph.is_transaction(next / 2) {
                        queue.push_back(next);
                    } else {
                        queue.push_front(next);
                    }
                }
            }
        }
        let walk = self.parents[goal].map(|_| {
            // Naming the cycle may scan these edges.
            self.steps += graph.edges_from(edge.from).len();
            let back =
                std::iter::successors(Some(goal), |&vertex| self.parents[vertex].filter(|_| vertex != start));
            let mut walk: Vec<_> =
                back.map(|vertex| vertex / 2).filter(|&node| graph.is_transaction(node)).collect();
            walk.reverse();
            walk
        });
        for vertex in reached {
            self.parents[vertex] = None;
        }
        walk
    }
}
