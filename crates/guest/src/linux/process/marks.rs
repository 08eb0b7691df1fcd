//! Reports the *marks* at which the start-up of a test runner can end, and ends it when the node says so.
//!
//! A mark is the opening of a file of the project's own code, or the creation of a thread or a process after that. Only
//! interpreters open their code, so a compiled test has no marks, and neither has a file of test data.

use std::collections::BTreeSet;

use super::{Process, with};
use crate::linux::kernel::FileId;
use crate::linux::wire::{Decision, Reply, Report, Start, Step};

/// The state of a kernel whose node wants marks.
pub(super) struct Marks {
    /// The first working directory.
    project: Vec<u8>,
    /// The files of code, and the offsets in archives, that were read. A suite that loads the same code for each test
    /// thus has no start-up beyond its first test.
    loads: BTreeSet<(u64, u64)>,
    has_own_code: bool,
    /// Whether the node has decided a strategy for threads.
    pub(super) has_strategy: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Code {
    Own,
    Installed,
}

impl Marks {
    pub(super) fn new(start: &Start) -> Option<Self> {
        start.node.reports_marks.then(|| Self {
            project: start.directory.clone(),
            loads: BTreeSet::new(),
            has_own_code: false,
            has_strategy: false,
        })
    }
}

/// The calling thread has opened a file.
pub(crate) fn note_open(file: FileId) {
    super::question::note_open(file);
    with(|process| {
        let marks = process.marks.as_mut()?;
        let file = process.kernel.node.files.named(file).ok().filter(|it| !it.can_write())?;
        let code = code_at(&file.path, &marks.project)?;
        marks.loads.insert((file.stat.inode, 0));
        marks.has_own_code |= code == Code::Own;
        (code == Code::Own).then(|| process.pass_mark(false))
    });
}

/// The calling thread reads the file with this path and inode.
pub(crate) fn note_read(path: &[u8], inode: u64, offset: u64) {
    if path.ends_with(b".jar") {
        with(|process| process.marks.as_mut().map(|marks| marks.loads.insert((inode, offset))));
    }
}

/// The calling thread is about to create a thread or a process.
pub(crate) fn note_clone() {
    with(|process| {
        if process.marks.as_ref().is_some_and(|marks| marks.has_own_code) {
            process.pass_mark(true);
        }
    });
}

impl Process {
    fn pass_mark(&mut self, is_thread: bool) {
        let marks = self.marks.as_ref().expect("only a kernel that reports marks must pass one");
        let has_strategy = marks.has_strategy;
        self.send(Step::Mark { is_thread, loads: marks.loads.len() as u64 });
        let (answer, work_unit) = match self.receive() {
            Reply::Branch(None) => return,
            Reply::Branch(Some(branch)) => branch,
            reply => unreachable!("the node must answer a mark, not send {reply:?}"),
        };
        self.marks = None;
        // The context switches of the start-up are no part of a story.
        self.reports.retain(|(_, it)| !matches!(it, Report::Preempted { .. } | Report::Overtakes { .. }));
        self.stacks_left = if self.records_stacks { super::STACKS_MAX } else { 0 };
        self.kernel.handle_answer(answer);
        let threads = self.kernel.end_shared_start(work_unit);
        if has_strategy {
            self.ask(Decision::Strategy);
        }
        if self.kernel.has_priorities() {
            for thread in threads {
                self.decided_kernel().rank(thread);
            }
        }
    }
}

/// `None` if the file has no code for an interpreter.
fn code_at(path: &[u8], project: &[u8]) -> Option<Code> {
    fn names(path: &[u8]) -> impl Iterator<Item = &[u8]> {
        path.split(|byte| *byte == b'/').filter(|name| !name.is_empty())
    }
    let dot = path.iter().rposition(|byte| *byte == b'.')?;
    is_in(EXTENSIONS, &path[dot + 1..]).then_some(())?;
    let mut rest = names(path);
    let is_own = names(project).all(|name| rest.next() == Some(name)) && !rest.any(has_packages);
    Some(if is_own { Code::Own } else { Code::Installed })
}

/// Whether a package manager installs into a directory with this name.
pub(crate) fn has_packages(name: &[u8]) -> bool {
    is_in("node_modules site-packages dist-packages vendor gems .venv venv .tox .yarn", name)
}

fn is_in(list: &str, word: &[u8]) -> bool {
    list.split(' ').any(|it| it.as_bytes() == word)
}

const EXTENSIONS: &str = "py pyc js cjs mjs jsx ts cts mts tsx class rb php pl pm lua";

#[cfg(test)]
mod tests {
    use super::{Code, code_at};

    #[test]
    fn only_the_code_of_interpreters_is_own_or_installed() {
        for (path, code) in [
            ("home/shop/tests/test_cart.py", Some(Code::Own)),
            ("/home/shop/target/test-classes/CartTest.class", Some(Code::Own)),
            ("home/shop/node_modules/mocha/index.js", Some(Code::Installed)),
            ("home/shop/env/lib/python3.13/site-packages/pytest/main.pyc", Some(Code::Installed)),
            ("home/shopping/cart.rb", Some(Code::Installed)),
            ("home/shop/tests/cart.json", None),
            ("home/shop/old.py/cart", None),
        ] {
            assert_eq!(code_at(path.as_bytes(), b"home/shop"), code, "{path}");
        }
    }
}
