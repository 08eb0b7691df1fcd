//! A payment service. `POST /orders/7/charges` charges order 7, and `GET` returns the number of its charges.
//!
//! The variable `DATABASE_URL` names a PostgreSQL server.

use std::error::Error;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::routing::post;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Config, Error as DatabaseError, NoTls, Row};

const SCHEMA: &str = "CREATE TABLE IF NOT EXISTS charges (order_id int NOT NULL, idempotency_key int UNIQUE)";

/// If the reply to a commit is lost, the retry inserts a second row.
#[cfg(feature = "blind-retry")]
const CHARGE: &str = "INSERT INTO charges (order_id) VALUES ($1)";

/// All attempts for an order have the same key, so only one of them inserts a row.
#[cfg(not(feature = "blind-retry"))]
const CHARGE: &str = "INSERT INTO charges (order_id, idempotency_key) VALUES ($1, $1) ON CONFLICT DO NOTHING";

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Box<dyn Error>> {
    let config = std::env::var("DATABASE_URL")?.parse()?;
    let database = Arc::new(Database { config, idle: Mutex::default() });
    database.query(SCHEMA, &[]).await;
    let routes = Router::new().route("/orders/{order}/charges", post(charge).get(count)).with_state(database);
    Ok(axum::serve(TcpListener::bind("0.0.0.0:8080").await?, routes).await?)
}

async fn charge(State(database): State<Arc<Database>>, Path(order): Path<i32>) {
    database.query(CHARGE, &[(&order, Type::INT4)]).await;
    println!("charged order {order}");
}

async fn count(State(database): State<Arc<Database>>, Path(order): Path<i32>) -> String {
    database.query("SELECT FROM charges WHERE order_id = $1", &[(&order, Type::INT4)]).await.len().to_string()
}

/// A pool of connections.
struct Database {
    config: Config,
    idle: Mutex<Vec<Client>>,
}

type Parameters<'a> = [(&'a (dyn ToSql + Sync), Type)];

impl Database {
    /// Runs `statement` in a transaction of its own, and retries until the database confirms it.
    async fn query(&self, statement: &str, parameters: &Parameters<'_>) -> Vec<Row> {
        loop {
            match timeout(Duration::from_secs(1), self.attempt(statement, parameters)).await {
                Ok(Ok(rows)) => return rows,
                Ok(Err(error)) => eprintln!("retrying: {error}"),
                Err(_) => eprintln!("retrying: no reply from the database"),
            }
            sleep(Duration::from_millis(300)).await;
        }
    }

    /// A connection returns to the pool only after a success.
    async fn attempt(&self, statement: &str, parameters: &Parameters<'_>) -> Result<Vec<Row>, DatabaseError> {
        let idle = self.idle.lock().unwrap().pop();
        let client = if let Some(client) = idle { client } else { self.connect().await? };
        let rows = client.query_typed(statement, parameters).await?;
        self.idle.lock().unwrap().push(client);
        Ok(rows)
    }

    async fn connect(&self) -> Result<Client, DatabaseError> {
        let (client, connection) = self.config.connect(NoTls).await?;
        tokio::spawn(connection);
        Ok(client)
    }
}
