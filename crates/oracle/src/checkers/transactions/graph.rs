//! The dependencies between transactions: Adya's direct serialization graph, and the order of real time.

use super::Isolation;
use super::interned::Interned;
use super::reads::Versions;

/// The reason why one transaction precedes another. The earlier a kind is listed, the graver are its cycles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// The second transaction appended after the first.
    WriteWrite,
    /// The second transaction began after the first was confirmed.
    RealTime,
    /// The second transaction read an append of the first.
    WriteRead,
    /// An anti-dependency: the first transaction's read lacks an append of the second.
    ReadWrite,
    /// An edge from a junction. It continues the edge into the junction.
    Onward,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Edge {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) kind: Kind,
    /// The step of `from` and the step of `to` that conflict. Unused at a junction's end, and for real time.
    pub(super) steps: [usize; 2],
}

impl Edge {
    pub(super) fn real_time(from: usize, to: usize) -> Self {
        Self { from, to, kind: Kind::RealTime, steps: [0; 2] }
    }
}

/// The first nodes are the transactions. The others are junctions, which connect `m` transactions to `n` others with
/// `m + n` edges. No path leads from a transaction through junctions alone back to it.
pub(super) struct Graph {
    transactions: usize,
    nodes: usize,
    /// Sorted. Of the edges between two nodes, only that of the first kind is kept.
    edges: Vec<Edge>,
    /// The edges from node `n` are `edges[starts[n]..starts[n + 1]]`.
    starts: Vec<usize>,
    /// Two transactions that read the same list and appended to it, in an order that no read shows. Either order
    /// closes a cycle. The edges assume one order, so they are no part of the graph.
    pub(super) lost_update: Option<[Edge; 2]>,
}

impl Graph {
    pub(super) fn new(history: &Interned<'_>, versions: &Versions<'_>, isolation: Isolation) -> Self {
        let transactions = history.transactions.len();
        let mut graph = Self {
            transactions,
            nodes: transactions,
            edges: Vec::new(),
            starts: Vec::new(),
            lost_update: None,
        };
        graph.add_conflicts(history, versions);
        if isolation.respects_real_time() {
            graph.add_real_time(history);
        }
        graph.edges.sort_unstable();
        graph.edges.dedup_by_key(|edge| (edge.from, edge.to));
        graph.starts = vec![0; graph.nodes + 1];
        for edge in &graph.edges {
            graph.starts[edge.from + 1] += 1;
        }
        for node in 0..graph.nodes {
            graph.starts[node + 1] += graph.starts[node];
        }
        graph
    }

    fn add_conflicts(&mut self, history: &Interned<'_>, versions: &Versions<'_>) {
        let mut is_ordered = vec![false; history.elements.len()];
        for order in versions.orders.iter().flatten() {
            for &element in *order {
                is_ordered[element] = true;
            }
            for pair in order.windows(2) {
                self.add(history, Kind::WriteWrite, history.append(pair[0]), history.append(pair[1]));
            }
        }
        let mut unread_appends = vec![Vec::new(); history.keys.len()];
        for append in history.committed_appends().filter(|&append| !is_ordered[history.element(append)]) {
            let key = history.steps[append].key;
            if let Some(&last) = versions.orders[key].and_then(<[usize]>::last) {
                self.add(history, Kind::WriteWrite, history.append(last), append);
            }
            unread_appends[key].push(append);
        }
        let mut longest_reads = vec![Vec::new(); history.keys.len()];
        for &read in &versions.external_reads {
            let (key, list) = (history.steps[read].key, history.list(read));
            let Some(order) = versions.orders[key] else { continue };
            if let Some(&last) = list.last() {
                self.add(history, Kind::WriteRead, history.append(last), read);
            }
            match order.get(list.len()) {
                Some(&next) => self.add(history, Kind::ReadWrite, read, history.append(next)),
                None if unread_appends[key].is_empty() => {}
                None => longest_reads[key].push(read),
            }
        }
        for (reads, appends) in
            longest_reads.iter().zip(&unread_appends).filter(|(reads, _)| !reads.is_empty())
        {
            self.add_unread_appends(history, reads, appends);
        }
    }

    /// Adds an anti-dependency from each read of a key's longest list to each append that the list lacks.
    fn add_unread_appends(&mut self, history: &Interned<'_>, reads: &[usize], appends: &[usize]) {
        let transaction = |step: usize| history.steps[step].transaction;
        let junction = self.add_junction();
        for &append in appends {
            self.edges.push(Edge {
                from: junction,
                to: transaction(append),
                kind: Kind::Onward,
                steps: [0, append],
            });
        }
        // A reader that also appends cannot use the junction, which would lead back to it.
        let mut first_update = None;
        for &read in reads {
            let reader = transaction(read);
            let own = appends.binary_search_by_key(&reader, |&append| transaction(append));
            match (own, first_update) {
                (Err(_), _) => {
                    self.edges.push(Edge {
                        from: reader,
                        to: junction,
                        kind: Kind::ReadWrite,
                        steps: [read, 0],
                    });
                }
                (Ok(own), None) => {
                    first_update = Some(appends[own]);
                    for &append in appends {
                        self.add(history, Kind::ReadWrite, read, append);
                    }
                }
                (Ok(own), Some(first)) if transaction(first) != reader => {
                    self.lost_update.get_or_insert([
                        conflict(history, Kind::WriteWrite, first, appends[own]),
                        conflict(history, Kind::ReadWrite, read, first),
                    ]);
                }
                (Ok(_), Some(_)) => {}
            }
        }
    }

    /// Adds a chain of junctions. A transaction enters it at its confirmation, and leaves it at its invocation.
    fn add_real_time(&mut self, history: &Interned<'_>) {
        let transactions = history.transactions.iter().enumerate();
        let mut confirmations: Vec<_> = transactions
            .clone()
            .filter_map(|(node, transaction)| Some((transaction.confirmed?.position, node)))
            .collect();
        confirmations.sort_unstable();
        let mut confirmations = confirmations.into_iter().peekable();
        let onward = |from, to| Edge { from, to, kind: Kind::Onward, steps: [0; 2] };
        let mut now = None;
        for (node, transaction) in transactions.filter(|(_, transaction)| history.is_committed(transaction)) {
            let is_earlier = |&(position, _): &(u64, usize)| position < transaction.invoked.position;
            if confirmations.peek().is_some_and(is_earlier) {
                let junction = self.add_junction();
                self.edges.extend(now.replace(junction).map(|before| onward(before, junction)));
                while let Some((_, earlier)) = confirmations.next_if(is_earlier) {
                    self.edges.push(Edge::real_time(earlier, junction));
                }
            }
            self.edges.extend(now.map(|junction| onward(junction, node)));
        }
    }

    fn add(&mut self, history: &Interned<'_>, kind: Kind, first: usize, second: usize) {
        self.edges.extend(Some(conflict(history, kind, first, second)).filter(|edge| edge.from != edge.to));
    }

    fn add_junction(&mut self) -> usize {
        self.nodes += 1;
        self.nodes - 1
    }

    pub(super) fn nodes(&self) -> usize {
        self.nodes
    }

    pub(super) fn is_transaction(&self, node: usize) -> bool {
        node < self.transactions
    }

    pub(super) fn edges(&self) -> &[Edge] {
        &self.edges
    }

    pub(super) fn edges_from(&self, node: usize) -> &[Edge] {
        &self.edges[self.starts[node]..self.starts[node + 1]]
    }

    /// The dependency of the first kind between two transactions, other than real time.
    pub(super) fn dependency(&self, from: usize, to: usize) -> Option<Edge> {
        let direct = |from| {
            let edges = self.edges_from(from);
            edges.binary_search_by_key(&to, |edge| edge.to).ok().map(|index| edges[index])
        };
        direct(from).or_else(|| {
            let to_junctions =
                self.edges_from(from).iter().rev().take_while(|edge| !self.is_transaction(edge.to));
            to_junctions.filter(|edge| edge.kind == Kind::ReadWrite).find_map(|edge| {
                Some(Edge { to, steps: [edge.steps[0], direct(edge.to)?.steps[1]], ..*edge })
            })
        })
    }
}

fn conflict(history: &Interned<'_>, kind: Kind, first: usize, second: usize) -> Edge {
    let (from, to) = (history.steps[first].transaction, history.steps[second].transaction);
    Edge { from, to, kind, steps: [first, second] }
}
