//! A web shop: `PUT /orders/7` stores an order, `GET /orders/7` returns it.

#![forbid(unsafe_code)]

use std::error::Error;
use std::fs::{self, File};
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{Router, get};
use redb::{Database, Durability, ReadableDatabase, ReadableTable, TableDefinition, TableError};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tracing::info;

const ORDERS: TableDefinition<'_, u64, String> = TableDefinition::new("orders");

/// Serves port 8080 until SIGTERM.
///
/// # Errors
///
/// If the database or the port cannot be opened.
#[tokio::main]
pub async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().init();
    let database = Arc::new(open()?);
    let shop = Router::new().route("/orders/{number}", get(show).put(take)).with_state(database);
    let mut sigterm = signal(SignalKind::terminate())?;
    let listener = TcpListener::bind("0.0.0.0:8080").await?;
    info!("open");
    axum::serve(listener, shop)
        .with_graceful_shutdown(async move { sigterm.recv().await.unwrap_or_default() })
        .await?;
    info!("closed");
    Ok(())
}

/// Opens the database. A crash in `Database::create` can leave a file that never opens, so a new database gets its name
/// only when it is complete.
fn open() -> Result<Database, Box<dyn Error>> {
    if !fs::exists("orders.redb")? {
        File::create("draft.redb")?;
        drop(Database::create("draft.redb")?);
        fs::rename("draft.redb", "orders.redb")?;
    }
    // Makes the directory entry durable, which redb does not do.
    File::open(".")?.sync_all()?;
    Ok(Database::open("orders.redb")?)
}

async fn take(
    State(database): State<Arc<Database>>,
    Path(number): Path<u64>,
    goods: String,
) -> Result<StatusCode, StatusCode> {
    store(&database, number, &goods).map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?;
    info!(number, goods, "confirmed");
    Ok(StatusCode::CREATED)
}

fn store(database: &Database, number: u64, goods: &str) -> Result<(), Box<dyn Error>> {
    let mut transaction = database.begin_write()?;
    if cfg!(feature = "fast-commits") {
        transaction.set_durability(Durability::None)?;
    }
    transaction.open_table(ORDERS)?.insert(number, goods.to_owned())?;
    transaction.commit()?;
    Ok(())
}

async fn show(State(database): State<Arc<Database>>, Path(number): Path<u64>) -> Result<String, StatusCode> {
    let order = find(&database, number).map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?;
    order.ok_or(StatusCode::NOT_FOUND)
}

fn find(database: &Database, number: u64) -> Result<Option<String>, Box<dyn Error>> {
    let orders = match database.begin_read()?.open_table(ORDERS) {
        // The first order creates the table.
        Err(TableError::TableDoesNotExist(_)) => return Ok(None),
        orders => orders?,
    };
    Ok(orders.get(number)?.map(|order| order.value()))
}

#[cfg(test)]
mod tests {
    use redb::backends::InMemoryBackend;
    use redb::{Database, TableDefinition};

    use super::{find, store};

    fn database() -> Database {
        Database::builder().create_with_backend(InMemoryBackend::new()).expect("memory does not fail")
    }

    #[test]
    fn a_missing_order_is_no_error() {
        let database = database();
        assert_eq!(find(&database, 7).expect("there is no table yet"), None);
        store(&database, 7, "pears").expect("the order is stored");
        assert_eq!(find(&database, 7).expect("there is a table").as_deref(), Some("pears"));
        assert_eq!(find(&database, 8).expect("there is a table"), None);
    }

    /// A database that cannot be read says nothing about an order.
    #[test]
    fn an_error_is_no_missing_order() {
        let database = database();
        let transaction = database.begin_write().expect("memory does not fail");
        let other: TableDefinition<'_, u64, u64> = TableDefinition::new("orders");
        drop(transaction.open_table(other).expect("it is the first table"));
        transaction.commit().expect("memory does not fail");
        assert!(find(&database, 7).is_err());
    }
}
