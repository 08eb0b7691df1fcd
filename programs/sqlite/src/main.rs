//! A calendar of meeting rooms in SQLite. The bookings of a room never overlap.
//!
//! `book ID ROOM FROM UNTIL` returns `booked` or `taken`, and may be retried. `bookings` returns all ids.

#[cfg(test)]
mod tests;

use programs_common::{Fallible, serve_lines, sync_directory};
use rusqlite::Connection;

const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS booking (id INTEGER PRIMARY KEY, room INTEGER, starts INTEGER, ends INTEGER)";

const BOOK_IF_FREE: &str = "
    INSERT OR IGNORE INTO booking SELECT ?1, ?2, ?3, ?4
    WHERE NOT EXISTS (SELECT 1 FROM booking WHERE room = ?2 AND starts < ?4 AND ?3 < ends)";

fn main() -> Fallible {
    // A commit deletes the rollback journal. Only `EXTRA` syncs the directory after that.
    serve("EXTRA")
}

fn serve(synchronous: &str) -> Fallible {
    let calendar = Connection::open("calendar.db")?;
    calendar.pragma_update(None, "synchronous", synchronous)?;
    calendar.execute_batch(SCHEMA)?;
    // The previous process may have ended between a commit and its directory fsync.
    sync_directory(".")?;
    serve_lines(move |verb, numbers| match (verb, numbers) {
        ("book", &[id, room, from, until]) if from < until => {
            calendar.execute(BOOK_IF_FREE, [id, room, from, until])?;
            let is_booked = calendar.prepare("SELECT 1 FROM booking WHERE id = ?1")?.exists([id])?;
            Ok(if is_booked { "booked" } else { "taken" }.to_owned())
        }
        ("bookings", []) => {
            let mut query = calendar.prepare("SELECT id FROM booking ORDER BY id")?;
            let ids: Vec<u32> = query.query_map([], |row| row.get(0))?.collect::<Result<_, _>>()?;
            Ok(format!("{ids:?}"))
        }
        _ => Ok("bad request".to_owned()),
    })
}
