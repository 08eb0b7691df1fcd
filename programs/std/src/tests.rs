//! Two packers submit jobs faster than the printer prints them, so crashes find a backlog.

use std::thread;

use programs_support::{PAUSE, ROUNDS, ask, check};

fn packers() {
    thread::scope(|scope| {
        scope.spawn(|| pack(0));
        scope.spawn(|| pack(100));
    });
}

fn pack(first_parcel: u32) {
    let jobs = (1..=ROUNDS / 2).map(|round| (first_parcel + round, round as usize * 50));
    for (parcel, copies) in jobs.clone() {
        assert_eq!(ask(&format!("print {parcel} {copies}")), "queued");
        thread::sleep(PAUSE);
    }
    for (parcel, copies) in jobs {
        let labels = loop {
            thread::sleep(PAUSE);
            let response = ask(&format!("collect {parcel}"));
            if response != "queued" {
                break response;
            }
        };
        assert_eq!(labels, format!("[parcel {parcel}]").repeat(copies), "an accepted job is lost or torn");
    }
}

#[test]
fn each_accepted_job_is_printed_whole_across_crashes() {
    check(crate::main, packers);
}
