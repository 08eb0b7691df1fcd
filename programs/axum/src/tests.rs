//! Three passengers compete for each seat.

use std::collections::BTreeMap;

use programs_support::{PAUSE, RETRY_DELAY, ROUNDS, TIMEOUT, check};
use reqwest::{Client, Method, StatusCode};
use tokio::time::sleep;

#[tokio::main]
async fn passengers() {
    let client = Client::builder().timeout(TIMEOUT).build().unwrap();
    let (first, second, third) = tokio::join!(travel(&client, 1), travel(&client, 2), travel(&client, 3));
    assert_eq!(first, second, "a seat has two holders");
    assert_eq!(first, third, "a seat has two holders");
    let plan = send(&client, Method::GET, "seats").await;
    assert_eq!(plan, (StatusCode::OK, format!("{first:?}")), "a reservation is lost");
}

/// Claims each seat, and returns the holders that the server reported.
async fn travel(client: &Client, passenger: u32) -> BTreeMap<u32, u32> {
    let mut holders = BTreeMap::new();
    for seat in 0..ROUNDS {
        let (status, holder) = send(client, Method::PUT, &format!("seats/{seat}/{passenger}")).await;
        let holder = holder.parse().unwrap();
        assert_eq!(status, if holder == passenger { StatusCode::OK } else { StatusCode::CONFLICT });
        holders.insert(seat, holder);
        sleep(PAUSE).await;
    }
    holders
}

/// Retries until a whole response arrives.
async fn send(client: &Client, method: Method, path: &str) -> (StatusCode, String) {
    loop {
        if let Ok(response) = client.request(method.clone(), format!("http://server/{path}")).send().await
            && let (status, Ok(body)) = (response.status(), response.text().await)
        {
            return (status, body);
        }
        sleep(RETRY_DELAY).await;
    }
}

#[test]
fn each_seat_keeps_one_holder_across_crashes() {
    check(crate::main, passengers);
}
