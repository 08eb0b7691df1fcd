//! Assertions, histories and requests of executables, which need both sim and guest.

mod faults;
mod files;
mod histories;
mod library;

use samestep_guest::Program;
use samestep_sim::Test;

/// A script, in which `$FALSE` is the message of a false `always`.
fn shell(script: &str) -> Program {
    Program::executable("sh").args(["-ec", script]).env("FALSE", assertion("always", true, Some(false)))
}

fn add_client(test: &mut Test, name: &str, program: impl Fn() -> Program + 'static) {
    test.client(name, move |node| {
        let program = program();
        async move { Ok(program.run(node.providers()).await?) }
    });
}

/// Without a `condition`, this is an entry of the catalog.
fn assertion(kind: &str, must_hit: bool, condition: Option<bool>) -> String {
    let name = format!("{kind} {must_hit}");
    let fields = serde_json::json!({
        "id": name, "message": name, "assert_type": kind, "must_hit": must_hit,
        "hit": condition.is_some(), "condition": condition.unwrap_or(false),
        "location": { "file": "shop.c", "begin_line": 7 }, "details": { "stock": -1, "text": "}\"}}" },
    });
    serde_json::json!({ "antithesis_assert": fields }).to_string()
}

/// A part of the failure after `$FALSE`.
const FAILED: &str = r#"always true: {"stock":-1,"#;
