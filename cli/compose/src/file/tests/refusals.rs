//! Each error names its line and its cause.

use super::{assert_refused, file, load, with_keys};

#[test]
fn bad_keys_of_a_service_are_refused() {
    for (keys, reason) in [
        ("enviroment: []", "did you mean `environment`?"),
        ("healthcheck: {intervall: 1s}", "did you mean `interval`?"),
        ("retries: 3", "a key of `healthcheck`"),
        ("labels: {x-samestep: {}}", "at the top level"),
        (r#""\e[2J\n": 1"#, r"`\u{1b}[2J\n`"),
        ("image: again", "also in line 4"),
        ("user: !rest x", "unknown tag"),
        (r#"user: "\0""#, "NUL"),
        ("user: ${EMPTY:?say $SET}", "`EMPTY` needs a value: `say v`"),
        ("user: ${A:-", "malformed variable"),
        ("user: ${A/b}", "malformed variable"),
        ("user: \u{201c}a\u{201d}", "U+201C"),
        ("user: a\u{a0}", "U+00A0"),
        ("command: sh -c \u{2018}a b\u{2019}", "U+2018"),
        ("command: run && check", "no shell runs it"),
        ("command: a 'b", "inside a quote"),
        ("environment: [A = 1]", "not the name of a variable"),
        ("env_file: missing", "cannot read"),
        ("env_file: sub", "not a regular file"),
        ("working_dir: app", "absolute path"),
        ("stop_grace_period: 10", "a duration"),
        ("stop_grace_period: 99999999999999999999h", "a duration"),
        ("healthcheck: {test: [curl]}", "`CMD`"),
        ("healthcheck: {test: $EMPTY}", "has no command"),
        ("network_mode: host", "not supported"),
        ("pre_stop: [{command: x}]", "not supported"),
        ("post_start: [{user: u}]", "`command` is missing"),
        ("volumes: [v:/v]", "top-level `volumes`"),
        ("volumes: [./v:/v/..]", "cannot mount"),
        ("volumes: [./v:/v:nocopy]", "mount option"),
        ("volumes: [./docker.sock:/s]", "Docker's socket"),
        ("tmpfs: /v\nvolumes: [/v]", "also mounted at c.yaml:6"),
        ("networks: [n]", "top-level `networks`"),
        ("networks: {default: {ipv4_address: 127.0.0.1}}", "address of a host"),
        ("extra_hosts: [h=10.0.0.9]", "no other hosts"),
        ("links: [b:a]", "already names"),
        ("depends_on: [bb]", "did you mean `b`?"),
        ("depends_on: [a]", "a -> a"),
        ("extends: a", "cycle"),
        ("scale: 99999999999", "from 0 to 256"),
        ("deploy: {replicas: 2}\nscale: 3", "`scale` is 3"),
        ("container_name: c\nscale: 2", "cannot share"),
    ] {
        assert_refused(file(&with_keys(keys)), "c.yaml:5: ", reason);
    }
}

#[test]
fn bad_top_level_keys_and_services_are_refused() {
    for (line, reason) in [
        ("x-samstep: {}", "did you mean `x-samestep`?"),
        ("x-samestep.clients: [a]", "did you mean `x-samestep`?"),
        ("samestep: {}", "did you mean `x-samestep`?"),
        ("  x-samestep: {}", "at the top level"),
        ("clients: [a]", "a key of `x-samestep`"),
        ("x-samestep: {client: [a]}", "did you mean `clients`?"),
        ("x-samestep: {clients: [nobody]}", "top-level `services`"),
        ("x-samestep: {checker: }", "has no value"),
        ("x-samestep: {duration: 61m}", "from `1s` to `1h`"),
        ("x-samestep: {faults: all}", "`swarm`"),
        ("x-samestep: {share: [missing]}", "cannot read"),
        ("x-samestep: {faults: {without: [meteor]}}", "`partition`"),
        ("x-samestep: {faults: {spare: [nobody]}}", "top-level `services`"),
        ("x-samestep: {clients: [a], jobs: [a]}", "in `clients` too"),
        ("x-samestep: {known: [' ']}", "blank"),
        ("x-samestep: {known: [error: lost]}", "put it in quotes"),
        ("include: [d.yaml]", "cannot read"),
        ("volumes: {c: {image: i}}", "a key of a service"),
        ("  c: {user: u}", "nothing to run"),
        ("  c: {image: $EMPTY, command: x}", "name of an image"),
        ("  ..: {image: i}", "invalid name"),
        ("  c: {image: i, scale: 255}", "257 nodes"),
        ("  c: {image: i, links: [d]}\n  d: {image: i, profiles: [p]}", "behind a profile"),
        ("  d: {image: i, container_name: n}\n  c: {image: i, container_name: n}", "`c` has `n` too"),
        ("\tc: {image: i}", "indent with plain spaces"),
    ] {
        assert_refused(file(&(with_keys("") + line)), "c.yaml:6: ", reason);
    }
    assert_refused(file(""), "c.yaml:1: ", "no service");
}

#[test]
fn all_errors_come_in_one_answer_without_their_consequences() {
    let text = "services:
  a:
    comand: x
    pid: host
  b:
    image: ${NO_IMAGE:?}
    stop_signal: ${NO_SIGNAL:?}
    volumes: [v:/v, w:/w]
    depends_on: [nobody]
x-samestep:
  duration: soon
  disk: zfs";
    let errors = file(text).unwrap_err();
    let mut lines: Vec<u32> =
        errors.lines().map(|error| error.split(':').nth(1).unwrap().parse().unwrap()).collect();
    lines.sort_unstable();
    assert_eq!(lines, [3, 4, 6, 7, 8, 8, 9, 11, 12], "{errors}");

    let keys: Vec<String> = (0..1000).map(|index| format!("key{index}: 1")).collect();
    assert_eq!(file(&with_keys(&keys.join("\n"))).unwrap_err().lines().count(), 101);
}

#[test]
fn bad_lines_of_variables_are_refused() {
    for (line, reason) in [
        ("A B=1", "cannot contain ` `"),
        ("=1", "no name"),
        ("A='1\nB=2", "never closed"),
        ("A='it's'", "follows the closing quote"),
        ("A= # none", "comment"),
        (r#"A="\0101""#, "octal"),
        ("A=\u{201c}1\u{201d}", "U+201C"),
        ("A=\u{1a}", "control character"),
    ] {
        let files = [("c.yaml", with_keys("")), (".env", format!("Z='a\r\nb'\r\n{line}"))];
        assert_refused(load(&files, &[]), ".env:3: ", reason);
    }
}
