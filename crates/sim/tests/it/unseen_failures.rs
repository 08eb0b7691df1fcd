//! A failure in a world that is stepped by hand fails the test, unless the test has asked for it. A check on a
//! thread without a world never does.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};

use samestep_sim::{
    Failure, SimJoinHandle, SimWorld, always_assert, assert_always, assert_always_less_than,
    assert_always_or_unreachable, assert_reachable, assert_sometimes, assert_sometimes_all,
    assert_sometimes_each, assert_sometimes_greater_than, assert_unreachable, buggify, buggify_knob,
    buggify_with_prob, get_assertion_results, mark_progress, reset_assertion_results, sim_random,
    sometimes_assert, validate_assertion_contracts,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Check,
    Panic,
    Error,
}

type Question = fn(&SimWorld, &mut SimJoinHandle<()>);

fn fail(world: &SimWorld, kind: Kind) -> SimJoinHandle<()> {
    let task = world.spawn(None, "task", async move {
        assert_always!(kind != Kind::Check, "on purpose");
        assert_ne!(kind, Kind::Panic, "on purpose");
    });
    if kind == Kind::Error {
        world.fail(Failure::Error { message: "on purpose".to_owned() });
    }
    world.run_until_empty();
    task
}

fn drop_panics(world: SimWorld) -> bool {
    let dropped = catch_unwind(AssertUnwindSafe(|| drop(world)));
    dropped.map_err(|panic| assert!(panic.downcast_ref::<String>().unwrap().contains("on purpose"))).is_err()
}

#[test]
fn a_task_that_keeps_its_world_alive_hides_no_failure() {
    for kind in [Kind::Check, Kind::Panic, Kind::Error] {
        let world = SimWorld::new();
        let handle = world.clone();
        let server = world.spawn(None, "server", async move {
            std::future::pending::<()>().await;
            drop(handle);
        });
        drop((server, fail(&world, kind)));
        assert!(drop_panics(world), "{kind:?}");
    }
}

#[test]
fn a_false_check_between_steps_fails_the_test() {
    let world = SimWorld::new();
    assert_always!(world.now().as_secs() > 0, "on purpose");
    assert!(drop_panics(world));
}

#[test]
fn the_drop_of_a_world_reports_each_failure_that_no_call_has_shown() {
    let questions: [(Question, &[Kind]); 7] = [
        (|_, _| (), &[]),
        (|world, _| assert!(world.has_failed()), &[Kind::Check, Kind::Panic, Kind::Error]),
        (|world, _| drop(world.panics()), &[Kind::Panic]),
        (|world, task| drop(world.block_on(task)), &[Kind::Panic]),
        (|_, _| drop(validate_assertion_contracts()), &[Kind::Check]),
        (|_, _| drop(get_assertion_results()), &[Kind::Check]),
        (|_, _| reset_assertion_results(), &[Kind::Check]),
    ];
    for (number, (ask, seen)) in questions.into_iter().enumerate() {
        for (kind, fails_again) in
            [Kind::Check, Kind::Panic, Kind::Error].into_iter().flat_map(|it| [(it, false), (it, true)])
        {
            let world = SimWorld::new();
            ask(&world, &mut fail(&world, kind));
            if fails_again {
                fail(&world, kind);
            }
            let expected = fails_again || !seen.contains(&kind);
            assert_eq!(drop_panics(world), expected, "question {number}, {kind:?}, again: {fails_again}");
        }
    }
}

/// A second panic would abort the process.
#[test]
fn a_test_that_panics_keeps_its_own_message() {
    let panic = catch_unwind(|| {
        let world = SimWorld::new();
        fail(&world, Kind::Check);
        panic!("the message of the test");
    });
    assert_eq!(panic.unwrap_err().downcast_ref(), Some(&"the message of the test"));
}

/// Uses each macro and function that production code may contain.
struct Checks;

impl Drop for Checks {
    fn drop(&mut self) {
        for holds in [true, false] {
            always_assert!(in_a_destructor, holds, "message");
            sometimes_assert!(sometimes_in_a_destructor, holds);
            assert_always!(holds, "always in a destructor");
            assert_always_or_unreachable!(holds, "always or unreachable in a destructor");
            assert_sometimes!(holds, "sometimes in a destructor");
            assert_reachable!("reachable in a destructor");
            assert_unreachable!("unreachable in a destructor");
            assert_always_less_than!(u8::from(holds), 1_u8, "less in a destructor");
            assert_sometimes_greater_than!(u8::from(holds), 0_u8, "greater in a destructor");
            assert_sometimes_all!("all in a destructor", [("holds", holds)]);
            assert_sometimes_each!("each in a destructor", [("holds", u8::from(holds))]);
        }
        assert!(!buggify!() && !buggify_with_prob!(1.0));
        assert_eq!(buggify_knob!(3_u32, 1..9), 3);
        mark_progress("in a destructor");
        sim_random::<u64>();
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test needs the end of a thread")]
fn the_macros_work_in_the_destructor_of_a_thread_local() {
    thread_local!(static LOCAL: RefCell<Option<Checks>> = const { RefCell::new(None) });
    // The order in which a thread destroys its locals depends on the order of their first uses.
    let steps: [fn(); 2] = [|| LOCAL.set(Some(Checks)), || drop(Checks)];
    for order in [[0, 1], [1, 0]] {
        std::thread::spawn(move || order.map(|step| steps[step]())).join().unwrap();
    }
}
