//! Runs a program that stores data under faults, and compares the facts that it prints with a model.

use std::cell::{Cell, RefCell};
use std::hash::{BuildHasher, RandomState};
use std::rc::Rc;
use std::time::Duration;

use programs_common::Fallible;
use samestep_guest::Program;
use samestep_sim::{Chaos, Test};

/// The expected state of a store. It outlives the crashes of the program.
pub(crate) trait Model: Default + 'static {
    /// Handles a line of the program: a verb and numbers. Panics if the line contradicts earlier ones.
    fn handle(&mut self, verb: &str, numbers: &[u64]);
}

/// Adds a server that runs `main` again whenever it ends. Its arguments are the number of its start, and `variant`.
///
/// After the faults, the program must still print `opened`, and then run to its end.
pub(crate) fn define<M: Model>(test: &mut Test, main: fn() -> Fallible, variant: u64, chaos: Chaos) {
    let (model, starts, last_clean) =
        (Rc::<RefCell<M>>::default(), Rc::new(Cell::new(0)), Rc::new(Cell::new(0)));
    let (started, ended) = (Rc::clone(&starts), Rc::clone(&last_clean));
    let _store = test.node("store", 1, move |node| {
        let (model, starts, last_clean) = (Rc::clone(&model), Rc::clone(&starts), Rc::clone(&last_clean));
        async move {
            loop {
                starts.set(starts.get() + 1);
                let (model, has_failed) = (Rc::clone(&model), Rc::new(Cell::new(false)));
                let failed = Rc::clone(&has_failed);
                let program = Program::new(main).arg(starts.get().to_string()).arg(variant.to_string());
                let program = program.io_uring().on_line(move |line| match line.strip_prefix("= ") {
                    Some(fact) => {
                        let mut words = fact.split_whitespace();
                        let verb = words.next().unwrap();
                        let numbers: Vec<u64> = words.map(|word| word.parse().unwrap()).collect();
                        model.borrow_mut().handle(verb, &numbers);
                    }
                    None => failed.set(failed.get() || line.starts_with(DISK_FAILED)),
                });
                program.run(node.providers()).await?;
                if !has_failed.get() {
                    last_clean.set(starts.get());
                }
                node.sleep(PAUSE).await;
            }
        }
    });
    test.client("user", move |node| {
        let (started, ended) = (Rc::clone(&started), Rc::clone(&ended));
        async move {
            node.sleep(FAULTS).await;
            let last_with_faults: u64 = started.get();
            while ended.get() <= last_with_faults {
                node.sleep(PAUSE).await;
            }
            Ok(())
        }
    });
    test.chaos(chaos.for_duration(FAULTS));
}

/// Prints a fact for the model, in one write.
pub(crate) fn report(verb: &str, numbers: &[u64]) {
    let numbers: Vec<String> = numbers.iter().map(u64::to_string).collect();
    let line = format!("= {verb} {}\n", numbers.join(" "));
    print!("{line}");
}

/// The number of this start of the program, from 1.
pub(crate) fn start_number() -> u64 {
    std::env::args().nth(1).unwrap().parse().unwrap()
}

pub(crate) fn variant() -> u64 {
    std::env::args().nth(2).unwrap().parse().unwrap()
}

/// A number below `bound` from the program's seed.
pub(crate) fn random(bound: u64) -> u64 {
    RandomState::new().hash_one(()) % bound
}

/// The bytes of the record `id`. Some span several sectors and pages.
pub(crate) fn payload(id: u64) -> Vec<u8> {
    id.to_le_bytes().repeat([1, 9, 70, 2, 600, 30, 1][(id % 7) as usize])
}

/// The id of a record. Panics if its bytes are not those of [`payload`].
pub(crate) fn id_of(bytes: &[u8]) -> u64 {
    let id = u64::from_le_bytes(*bytes.first_chunk().expect("a record must have an id"));
    assert!(bytes == payload(id), "record {id} is corrupt");
    id
}

/// The start of a line after which the program ends because of an injected error.
pub(crate) const DISK_FAILED: &str = "the disk failed";
const FAULTS: Duration = Duration::from_secs(4);
const PAUSE: Duration = Duration::from_secs(1);
