//! Messages in the fallback file and in `sdk.jsonl`.

use samestep_guest::Container;
use samestep_memory_providers::MemoryWorld;
use samestep_sim::{Test, validate_assertion_contracts};
use samestep_test_support::require;

use super::{FAILED, add_client, assertion, shell};
use crate::{assert_finds, assert_passes, guest_support, search};

fn sending(lines: String) -> impl Fn(&mut Test) + Send + Sync {
    move |test| {
        let lines = lines.clone();
        add_client(test, "client", move || {
            shell(r#"printf %s "$0" >>$ANTITHESIS_SDK_LOCAL_OUTPUT"#).arg(&lines)
        });
    }
}

#[test]
fn each_way_to_write_is_captured() {
    require!(guest_support());
    for script in [
        r#"echo "$FALSE" >$ANTITHESIS_SDK_LOCAL_OUTPUT"#,
        r#"echo "$FALSE" | cat >>$ANTITHESIS_SDK_LOCAL_OUTPUT"#,
        r#"f=$ANTITHESIS_SDK_LOCAL_OUTPUT; truncate -s 0 $f; echo "$FALSE" | dd of=$f bs=1 conv=fsync"#,
        r#"d=$ANTITHESIS_OUTPUT_DIR; mkdir -p $d; cd $d; echo a >log; echo "$FALSE" >./sdk.jsonl; : >sdk.jsonl"#,
        r#"f=$ANTITHESIS_OUTPUT_DIR/sdk.jsonl; printf %s "${FALSE%%:*}:" >>$f; echo "${FALSE#*:}" >>$f"#,
        r#"f=$ANTITHESIS_OUTPUT_DIR/sdk.jsonl; (printf '{"killed":' >>$f); echo "$FALSE" >>$f"#,
        r#"ANTITHESIS_OUTPUT_DIR=/out; mkdir /out; echo "$FALSE" >/out/sdk.jsonl"#,
        r#"ANTITHESIS_SDK_LOCAL_OUTPUT=own; echo "$FALSE" >own"#,
        r#"ANTITHESIS_SDK_LOCAL_OUTPUT=no/own sh -c 'echo "$FALSE" >no/own'"#,
    ] {
        assert_finds(1, FAILED, |test| add_client(test, "client", move || shell(script)));
    }
}

#[test]
fn a_program_can_have_its_own_paths() {
    require!(guest_support());
    let with = |path: &'static str, script: &'static str| {
        move |test: &mut Test| {
            add_client(test, "client", move || shell(script).env("ANTITHESIS_SDK_LOCAL_OUTPUT", path));
        }
    };
    for path in ["", "own.json", "/missing//own.json", "/usr/own.json", "/dev/stderr", "/dev/null"] {
        assert_finds(1, FAILED, with(path, r#"echo "$FALSE" >>$ANTITHESIS_SDK_LOCAL_OUTPUT"#));
    }
    assert_passes(1, with("/dev/stderr", "echo text >/dev/stderr"));
    assert_passes(1, with("own.json", r#"echo '{"event":1}' >own.json; grep event own.json"#));
}

#[test]
fn the_child_of_a_command_of_another_user_is_captured() {
    require!(guest_support());
    assert_finds(1, FAILED, |test| {
        let container = Container::new();
        let own = container.clone();
        let script = "umask 77; : >$ANTITHESIS_OUTPUT_DIR/sdk.jsonl; sleep 9";
        add_client(test, "main", move || shell(script).user("root", 0).container(&own));
        test.client("command", move |_| {
            let container = container.clone();
            let command = shell(r#"(sleep 1; echo "$FALSE" >>$ANTITHESIS_OUTPUT_DIR/sdk.jsonl) &"#);
            async move { Ok(container.exec(command.user("other", 77)).await.map(drop)?) }
        });
    });
}

#[test]
fn an_error_of_the_sdk_warns_and_a_condition_can_be_any_value() {
    require!(guest_support());
    for (value, holds) in [("[1]", true), ("2", true), ("null", false), ("0", false), (r#""false""#, false)] {
        let line = assertion("always", true, Some(true))
            .replace(r#""condition":true"#, &format!(r#""condition":{value}"#));
        let report = search(1).report(sending(format!("{{\"antithesis_error\":\"oops\"}}\n{line}")));
        assert!(report.is_ok() == holds && report.text().contains("oops"), "{value}: {}", report.text());
    }
}

#[test]
fn each_kind_has_its_rule() {
    require!(guest_support());
    for (kind, must_hit, condition, verdict) in [
        ("always", true, None, "never executed"),
        ("always", true, Some(true), ""),
        ("always", true, Some(false), "failed"),
        ("always", false, None, ""),
        ("always", false, Some(false), "failed"),
        ("sometimes", true, None, "never executed"),
        ("sometimes", true, Some(false), "never held"),
        ("sometimes", true, Some(true), ""),
        ("reachability", true, None, "never executed"),
        ("reachability", true, Some(true), ""),
        ("reachability", false, None, ""),
        ("reachability", false, Some(true), "failed"),
    ] {
        samestep_sim::reset_assertion_results();
        let report = search(2).report(sending(assertion(kind, must_hit, condition)));
        let text = report.text();
        assert_eq!(report.is_ok(), verdict != "failed", "{text}");
        let is_named = !verdict.is_empty();
        assert_eq!(
            text.contains(&format!("\"{kind} {must_hit}\" at shop.c:7: {verdict}")),
            is_named,
            "{text}"
        );
        assert_eq!(report.assertions().values().any(|stats| stats.successes == 0), is_named, "{text}");
        assert_eq!(validate_assertion_contracts().len(), usize::from(is_named));
    }
}

#[test]
fn a_malformed_message_fails_or_warns() {
    require!(guest_support());
    for (line, reason) in [
        ("text\n", "one JSON object per line: text"),
        ("{\"a\":\n", "one JSON object per line"),
        (r#"{"antithesis_assert":{}}"#, "missing field `assert_type`"),
        (r#"{"assert_type":"always","condition":false}"#, "the key `antithesis_assert`"),
        (r#"{"antithesis_setup":{"status":"done"}}"#, "expected `complete`"),
    ] {
        assert_finds(1, reason, sending(line.to_owned()));
    }
    for (line, warning) in
        [(r#"{"antithesis_asert":1}"#, "is unknown"), (r#"{"a":"#, "an unfinished message")]
    {
        assert!(assert_passes(1, sending(line.to_owned())).contains(warning));
    }
    if samestep_test_support::is_long() {
        let script = "head -c 17000000 /dev/zero >$ANTITHESIS_SDK_LOCAL_OUTPUT";
        assert_finds(1, "exceeds the limit", |test| add_client(test, "client", move || shell(script)));
    }
}

#[test]
fn unusual_details_are_accepted() {
    require!(guest_support());
    let line = assertion("always", true, Some(true))
        .replace("-1", r#"[NaN, -Infinity, inf, -nan, "\"NaN\ud800", 1e999]"#);
    assert_passes(1, sending(format!("\u{FEFF}{line}\r\n\n")));
}

#[test]
fn a_node_outside_of_a_simulator_has_no_interface() {
    require!(guest_support());
    let program = shell("test ! -e /dev/samestep; test -z $ANTITHESIS_OUTPUT_DIR$SAMESTEP_HISTORY");
    MemoryWorld::new(1).block_on(|providers| program.run(providers)).unwrap();
}
