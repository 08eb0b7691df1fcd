//! A spooler that prints parcel labels. Each accepted job is a file until the printer thread has written its output.
//!
//! `print PARCEL COPIES` submits a job. `collect PARCEL` returns the labels, `queued` or `unknown`.

#[cfg(test)]
mod tests;

use std::fs::{self, File};
use std::io::{self, Write};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use programs_common::{Fallible, or_exit, serve_lines, sync_directory};

const COPIES_MAX: u32 = 1_000;
const PRINT_TIME: Duration = Duration::from_millis(900);

fn main() -> Fallible {
    fs::create_dir_all("spool")?;
    sync_directory(".")?;
    let (queue, jobs) = mpsc::channel();
    for entry in fs::read_dir("spool")? {
        if let Some(parcel) = entry?.file_name().to_string_lossy().strip_suffix(".job") {
            queue.send(parcel.parse()?)?;
        }
    }
    thread::spawn(move || or_exit(jobs.iter().try_for_each(print)));
    serve_lines(|verb, numbers| match (verb, numbers) {
        ("print", &[parcel, copies @ 1..=COPIES_MAX]) => {
            write_atomically(&format!("spool/{parcel}.job"), &copies.to_string())?;
            queue.send(parcel)?;
            Ok("queued".to_owned())
        }
        // The printer writes the labels before it removes the job, so this order cannot miss both.
        ("collect", &[parcel]) if fs::exists(format!("spool/{parcel}.job"))? => Ok("queued".to_owned()),
        ("collect", &[parcel]) => {
            Ok(read(&format!("spool/{parcel}.labels"))?.unwrap_or("unknown".to_owned()))
        }
        _ => Ok("bad request".to_owned()),
    })
}

fn print(parcel: u32) -> Fallible {
    let job = format!("spool/{parcel}.job");
    // A job that was submitted twice is in the queue twice.
    if let Some(copies) = read(&job)? {
        thread::sleep(PRINT_TIME);
        write_atomically(
            &format!("spool/{parcel}.labels"),
            &format!("[parcel {parcel}]").repeat(copies.parse()?),
        )?;
        fs::remove_file(job)?;
    }
    Ok(())
}

fn read(path: &str) -> io::Result<Option<String>> {
    match fs::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        contents => contents.map(Some),
    }
}

fn write_atomically(path: &str, contents: &str) -> io::Result<()> {
    let temporary = format!("{path}.new");
    let mut file = File::create(&temporary)?;
    file.write_all(contents.as_bytes())?;
    file.sync_all()?;
    fs::rename(temporary, path)?;
    sync_directory("spool")
}
