//! Strongly connected components, by Tarjan, "Depth-First Search and Linear Graph Algorithms" (1972).

pub(super) const NONE: usize = usize::MAX;

/// Returns the number of each vertex's component. No edge leads to a higher number.
///
/// The search starts at the `roots` in their order, so earlier roots tend to get lower numbers. A vertex that no root
/// reaches gets [`NONE`].
pub(super) fn components<I: Iterator<Item = usize>>(
    vertices: usize,
    roots: impl Iterator<Item = usize>,
    successors: impl Fn(usize) -> I,
) -> Vec<usize> {
    let mut components = vec![NONE; vertices];
    let mut count = 0;
    // The visited vertices without a component, and the index of each on that stack.
    let mut stack = Vec::new();
    let mut indexes = vec![NONE; vertices];
    // For each vertex on the current path: its index, the lowest index that it reaches, and its remaining successors.
    let mut path: Vec<(usize, usize, I)> = Vec::new();
    for root in roots {
        let mut unvisited = Some(root).filter(|&root| indexes[root] == NONE);
        loop {
            if let Some(vertex) = unvisited.take() {
                indexes[vertex] = stack.len();
                path.push((stack.len(), stack.len(), successors(vertex)));
                stack.push(vertex);
            }
            let Some((index, lowest, remaining)) = path.last_mut() else { break };
            match remaining.next() {
                Some(next) if indexes[next] == NONE => unvisited = Some(next),
                Some(next) if components[next] == NONE => *lowest = indexes[next].min(*lowest),
                Some(_) => {}
                None => {
                    let (index, lowest) = (*index, *lowest);
                    path.pop();
                    if lowest == index {
                        stack.drain(index..).for_each(|member| components[member] = count);
                        count += 1;
                    } else {
                        let (_, parent_lowest, _) = path.last_mut().expect("a root reaches no lower index");
                        *parent_lowest = lowest.min(*parent_lowest);
                    }
                }
            }
        }
    }
    components
}
