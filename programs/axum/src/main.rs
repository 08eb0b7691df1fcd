//! Seat reservations over HTTP. The first passenger who claims a seat keeps it.
//!
//! `PUT /seats/{seat}/{passenger}` claims a seat, and returns its holder. `GET /seats` returns the seating plan.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, put};
use programs_common::{Fallible, Journal, or_exit};
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

struct Coach {
    journal: Journal,
    holders: BTreeMap<u32, u32>,
}

#[tokio::main]
async fn main() -> Fallible {
    let (journal, records) = Journal::open("seats")?;
    let mut holders = BTreeMap::new();
    for record in records {
        let (seat, passenger) = record.split_once(' ').ok_or("a reservation must have two fields")?;
        holders.insert(seat.parse()?, passenger.parse()?);
    }
    let routes = Router::new()
        .route("/seats", get(seating_plan))
        .route("/seats/{seat}/{passenger}", put(claim))
        .with_state(Arc::new(Mutex::new(Coach { journal, holders })));
    Ok(axum::serve(TcpListener::bind("0.0.0.0:80").await?, routes).await?)
}

async fn claim(
    State(coach): State<Arc<Mutex<Coach>>>,
    Path((seat, passenger)): Path<(u32, u32)>,
) -> (StatusCode, String) {
    // The blocking task completes even if the client disconnects, so the map and the journal stay equal.
    let reserve = move || {
        let Coach { journal, holders } = &mut *coach.blocking_lock();
        *holders.entry(seat).or_insert_with(|| {
            journal.append(&format!("{seat} {passenger}"));
            passenger
        })
    };
    let holder = or_exit(spawn_blocking(reserve).await);
    (if holder == passenger { StatusCode::OK } else { StatusCode::CONFLICT }, holder.to_string())
}

async fn seating_plan(State(coach): State<Arc<Mutex<Coach>>>) -> String {
    format!("{:?}", coach.lock().await.holders)
}
