//! Several events in one HTTP request.

use serde_json::{Value, json};

use crate::client::{Client, PUBLISH, SUBSCRIBE};
use crate::server::start_alone;

const BATCH: &str = "POST /topics/orders/batch";

fn send(client: &Client, request: &str, headers: &str, body: &[u8]) -> (u16, String) {
    client.send(request, headers, body).map(|(status, body)| (status, body.text())).unwrap()
}

/// Checks that the topic has exactly these events.
fn assert_events(client: &mut Client, expected: &[Value]) {
    assert_eq!(send(client, PUBLISH, "", b"end").0, 201);
    let (_, mut events) = client.insist(SUBSCRIBE, "", b"");
    for (seq, expected) in (1..).zip(expected.iter().chain([&json!({ "text": "end" })])) {
        let mut expected = expected.clone();
        expected["seq"] = json!(seq);
        assert_eq!(events.event().unwrap().1, expected);
    }
}

fn array(event: &str, count: usize) -> String {
    format!("[{}]", vec![event; count].join(","))
}

#[test]
fn a_batch_arrives_in_order_and_once_across_a_kill() {
    let directory = tempfile::tempdir().unwrap();
    let (mut server, mut client) = start_alone(directory.path());
    let events = [
        json!({ "text": "plain" }),
        json!({ "text": "" }),
        json!({ "text": "{\"a\":[\"\\\"]}\n\0é😀" }),
        json!({ "base64": "/wD+" }),
        json!({ "text": "ends with \\" }),
    ];
    let key = "Idempotency-Key: 7:1\r\n";
    assert_eq!(send(&client, BATCH, key, json!(events).to_string().as_bytes()).0, 201);
    server.kill();
    server.restart();
    let respelled = r#" [ { "base64" : "cGxhaW4=" }, {"base64":""},
        {"t\u0065xt":"{\"a\":[\"\\\"]}\n\u0000\u00e9\ud83d\ude00"},{"base64":"\/wD+"},{"text":"ends with \\"}]"#;
    assert_eq!(client.insist(BATCH, key, format!("\t{respelled}\r\n").as_bytes()).0, 200);
    assert_eq!(send(&client, BATCH, key, json!(events[..4]).to_string().as_bytes()).0, 422);
    assert_events(&mut client, &events);
}

#[test]
fn a_bad_batch_gets_a_clear_status_and_publishes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let (_server, mut client) = start_alone(directory.path());
    let too_many = array(r#"{"text":""}"#, 4097);
    let too_large = array(&json!({ "text": "x".repeat((1 << 19) + 1) }).to_string(), 2);
    let (too_long, nested) = (vec![b' '; (9 << 18) + 1], vec![b'['; 100_000]);
    let cases: [(&[u8], u16, &str); 19] = [
        (b"", 400, "lacks `[` at offset 0: send JSON such as"),
        (br#"{"text":"a"}"#, 400, "`[` at offset 0"),
        (b"[]", 400, "an event at offset 1"),
        (br#"["a"]"#, 400, "an event at offset 1"),
        (&nested, 400, "an event at offset 1"),
        (br#"[{"text":"a"},]"#, 400, "an event at offset 14"),
        (br#"[{"text":"a"}"#, 400, "`,` or `]` at offset 13"),
        (br#"[{"text":"a"}] ["#, 400, "the end at offset 15"),
        (br#"[{"text":"a"},{ "topic":"b"}]"#, 400, "`text` or `base64` at offset 16"),
        (br#"[{"text" "a"}]"#, 400, "`:` at offset 9"),
        (br#"[{"text":"a","base64":""}]"#, 400, "only field at offset 12"),
        (br#"[{"text":{"id":1}}]"#, 400, "string at offset 9"),
        (br#"[{"text":"\ud83d"}]"#, 400, "string at offset 9"),
        (b"[{\"text\":\"\xff\"}]", 400, "string at offset 9"),
        (b"[{\"text\":\"a\nb\"}]", 400, "string at offset 9"),
        (br#"[{"text":"a"},{"base64":"_w"}]"#, 400, "base64 with padding at offset 24"),
        (too_many.as_bytes(), 413, "limit of 4096 events"),
        (too_large.as_bytes(), 413, "publish_bytes_max"),
        (&too_long, 413, "limit of 2359296 bytes"),
    ];
    for (body, expected, message) in cases {
        let (status, text) = send(&client, BATCH, "", body);
        assert!(status == expected && text.contains(message), "{message}: {status} {text}");
    }
    let valid = br#"[{"text":"a"}]"#;
    assert_eq!(send(&client, BATCH, "Idempotency-Key: seven\r\n", valid).0, 400);
    assert_eq!(send(&client, "POST /topics/a%22b/batch", "", valid).0, 400);
    assert_events(&mut client, &[]);
}

/// The server answers a plain path by itself, and passes an encoded one to the library's router.
#[test]
fn the_router_publishes_as_the_server_does() {
    let directory = tempfile::tempdir().unwrap();
    let (_server, mut client) = start_alone(directory.path());
    let cases: [(&str, &str, &[u8]); 2] = [("", "7:1", b"a"), ("/batch", "7:2", br#"[{"text":"b"}]"#)];
    for (suffix, key, body) in cases {
        let key = format!("Idempotency-Key: {key}\r\n");
        let status = |topic| send(&client, &format!("POST /topics/{topic}{suffix}"), &key, body).0;
        assert_eq!([status("%6frders"), status("orders"), status("%6frders")], [201, 200, 200]);
    }
    assert_events(&mut client, &[json!({ "text": "a" }), json!({ "text": "b" })]);
}

#[test]
fn the_largest_batch_fits_as_indented_base64() {
    let directory = tempfile::tempdir().unwrap();
    let (_server, mut client) = start_alone(directory.path());
    // 4,096 payloads of 256 bytes.
    let events = vec![json!({ "base64": "/".repeat(341) + "w==" }); 4096];
    assert_eq!(send(&client, BATCH, "", format!("{:#}", json!(events)).as_bytes()), (201, String::new()));
    assert_events(&mut client, &events);
}
