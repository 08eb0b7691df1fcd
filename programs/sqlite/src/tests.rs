//! An organiser books two rooms, and compares the calendar with its own list after each request.

use std::thread;

use programs_support::{PAUSE, ROUNDS, ask, check, check_finds};

const MISMATCH: &str = "a booking is lost or overlaps another";

fn organiser() {
    let mut booked = Vec::new();
    let mut free_from = [0; 2];
    for id in 0..ROUNDS {
        // Each third meeting is too long, and blocks the next one in its room.
        let (room, until) = (id as usize % 2, id + if id % 3 == 0 { 3 } else { 2 });
        let is_free = free_from[room] <= id;
        let expected = if is_free { "booked" } else { "taken" };
        assert_eq!(ask(&format!("book {id} {room} {id} {until}")), expected, "{MISMATCH}");
        if is_free {
            booked.push(id);
            free_from[room] = until;
        }
        thread::sleep(PAUSE);
        assert_eq!(ask("bookings"), format!("{booked:?}"), "{MISMATCH}");
    }
}

#[test]
fn bookings_stay_and_never_overlap_across_crashes() {
    check(crate::main, organiser);
}

/// With the default setting, a power cut can restore the deleted journal. SQLite then rolls back the last commit.
#[test]
fn a_missing_directory_fsync_rolls_back_a_commit() {
    check_finds(MISMATCH, || crate::serve("FULL"), organiser);
}
