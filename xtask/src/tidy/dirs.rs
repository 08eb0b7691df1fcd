//! Directories must have no dependency cycles and few modules.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;

use crate::tidy::Violation;
use crate::tidy::tree::modules::{ItemPath, Mention, Modules};
use crate::tidy::tree::{CrateKind, Tree};

/// No directory may depend on itself through its siblings. A directory may have at most [`DIR_MODULES_MAX`] modules,
/// and the root of a crate [`ROOT_MODULES_MAX`].
///
/// Test modules, and modules that only re-export items under old names, do not count. Files in the same directory may
/// use each other: they belong to one idea.
pub(crate) fn check(tree: &Tree) -> Vec<Violation> {
    let crates = tree.packages().iter().flat_map(|package| &package.crates);
    let roots: BTreeSet<_> =
        crates.filter(|krate| krate.kind != CrateKind::Other).map(|krate| &krate.root).collect();
    roots
        .into_iter()
        .map(|root| Modules::read(tree, root))
        .flat_map(|modules| [too_many(&modules), cycles(&modules)].concat())
        .collect()
}

fn too_many(modules: &Modules) -> Vec<Violation> {
    let mut children: BTreeMap<&[String], usize> = BTreeMap::new();
    for path in modules.files().keys() {
        if let Some((_, parent)) = path.split_last() {
            *children.entry(parent).or_default() += 1;
        }
    }
    let is_over = |(path, count): &(&[String], usize)| {
        *count > if path.is_empty() { ROOT_MODULES_MAX } else { DIR_MODULES_MAX }
    };
    children
        .into_iter()
        .filter(is_over)
        .map(|(path, count)| {
            let what = format!(
                "this directory has {count} modules, but the limit is {ROOT_MODULES_MAX} at a crate's root and \
                 {DIR_MODULES_MAX} elsewhere: move those of one idea into a directory"
            );
            Violation::new(&modules.files()[path].file, 1, what)
        })
        .collect()
}

/// A violation for each cycle of siblings that includes a directory. It is reported at the dependency with the fewest
/// paths, which is the easiest to remove.
fn cycles(modules: &Modules) -> Vec<Violation> {
    let mut arrows: Arrows<'_> = BTreeMap::new();
    for (mention, target) in modules.mentions() {
        let same = mention.scope.iter().zip(&target).take_while(|(from, to)| from == to).count();
        let (Some(from), Some(to)) = (mention.scope.get(same), target.get(same)) else { continue };
        if modules.files().contains_key(&target[..=same]) {
            let arrow = Arrow { parent: target[..same].to_vec(), from: from.clone(), to: to.clone() };
            arrows.entry(arrow).or_default().push(mention);
        }
    }
    let is_dir = |parent: &[String], name: &String| {
        let mut paths = modules.files().keys();
        paths.any(|path| {
            path.len() > parent.len() + 1 && path.starts_with(parent) && path[parent.len()] == *name
        })
    };
    let touches_dir = |arrow: &Arrow| is_dir(&arrow.parent, &arrow.from) || is_dir(&arrow.parent, &arrow.to);
    let mut violations = Vec::new();
    for (arrow, mentions) in arrows.iter().filter(|(arrow, _)| touches_dir(arrow)) {
        let Some(way) = shortest_way(&arrows, &arrow.parent, &arrow.to, &arrow.from) else { continue };
        let is_cheapest = way
            .windows(2)
            .map(|ends| Arrow { parent: arrow.parent.clone(), from: ends[0].clone(), to: ends[1].clone() })
            .filter(touches_dir)
            .all(|other| (mentions.len(), arrow) <= (arrows[&other].len(), &other));
        if is_cheapest {
            let what = format!(
                "`{}` uses `{}`, which is a cycle: move the shared part into a module of its own",
                arrow.from,
                way.join("` uses `"),
            );
            violations.push(Violation::new(&mentions[0].file, mentions[0].line_number, what));
        }
    }
    violations
}

/// The paths that cause each dependency.
type Arrows<'a> = BTreeMap<Arrow, Vec<&'a Mention>>;

/// A module that uses its sibling.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Arrow {
    parent: ItemPath,
    from: String,
    to: String,
}

/// The shortest chain of dependencies between two siblings, including both.
fn shortest_way(arrows: &Arrows<'_>, parent: &ItemPath, from: &String, to: &String) -> Option<Vec<String>> {
    let mut ways = vec![vec![from.clone()]];
    let mut seen = BTreeSet::from([from]);
    while !ways.is_empty() {
        let mut longer = Vec::new();
        for way in ways {
            let last = &way[way.len() - 1];
            if last == to {
                return Some(way);
            }
            for arrow in arrows.keys().filter(|arrow| arrow.parent == *parent && arrow.from == *last) {
                if seen.insert(&arrow.to) {
                    longer.push([&way[..], slice::from_ref(&arrow.to)].concat());
                }
            }
        }
        ways = longer;
    }
    None
}

const ROOT_MODULES_MAX: usize = 15;
const DIR_MODULES_MAX: usize = 16;
