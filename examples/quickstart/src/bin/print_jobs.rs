//! The first program of lmdb-replay's README, word for word, below these lines. `tests/readme.rs` compares the two.
#![forbid(unsafe_code)]

use samestep_lmdb_replay::lock::ProcessIds;
use samestep_lmdb_replay::vere::{Access, Depth, Job, Pier, StoredEvent, verify};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let Some(path) = std::env::args_os().nth(1) else {
        println!("pass the directory of a pier");
        return Ok(());
    };
    let pier = Pier::open(std::path::Path::new(&path), Access::Read, ProcessIds::Honour)?;
    let verified = verify(&pier, Depth::Events, |_, _| ())?;
    for finding in &verified.findings {
        eprintln!("{}: {}", finding.path.display(), finding.problem);
    }
    if !verified.is_sound() {
        return Err("the pier is not sound".into());
    }

    let boot_events = verified.survey.top?.meta.life.ok_or("the log has no identity")?;
    let log = pier.log()?;
    let mut reader = log.reader(log.first().ok_or("the log has no event")?)?;
    while let Some(event) = reader.next_event()? {
        if event.number > u64::from(boot_events) {
            let job = Job::cue(StoredEvent::decode(event.value)?.jam)?; // a value is a mug and a jam
            println!("{} {} {}", event.number, job.wire_text(), job.tag_text());
        }
    }
    Ok(())
}
