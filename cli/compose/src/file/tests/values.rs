//! The values of one service.

use std::time::Duration;

use samestep_sim::command::Restart;

use super::{environment, file, load, service, with_keys};
use crate::file::{Healthcheck, Mount, Source, parse_signal};

#[test]
fn variables_are_interpolated() {
    for (text, expected) in [
        ("$SET-${SET}x$UNSET", "v-vx"),
        ("$$SET $$$SET $ $1 a$", "$SET $v $ $1 a$"),
        ("${EMPTY-a}${EMPTY:-b}${UNSET-c}${SET:-d}", "bcv"),
        ("${EMPTY+a}${EMPTY:+b}${UNSET+c}${SET:+d}", "ad"),
        ("${UNSET:-${EMPTY:-$SET}}}", "v}"),
        ("${EMPTY?no}${SET:-${UNSET:?no}}", "v"),
        ("${SET:-{a}}${UNSET:-{b}}${UNSET:-{}", "v{b}{"),
    ] {
        assert_eq!(
            environment(&service(&format!("environment: {{$SET: '{text}'}}"))),
            [format!("$SET={expected}")]
        );
    }
}

#[test]
fn unquoted_numbers_are_read_as_compose_reads_them() {
    let service =
        service("environment: {A: 1.10, B: 0755, C: True, D: yes, E: 1000000.0, F: '1.10', G: 1.2.3}");
    assert_eq!(environment(&service), ["A=1.1", "B=493", "C=true", "D=yes", "E=1e+06", "F=1.10", "G=1.2.3"]);
}

#[test]
fn files_of_variables_have_quotes_and_comments() {
    for (text, expected) in [
        ("# c\n\n export A = 1 2 # c", "A=1 2"),
        ("A: a#b", "A=a#b"),
        ("A=1\nA=$A$SET", "A=1v"),
        (r"A='$SET\n\''", r"A=$SET\n'"),
        (r#"A="\$SET\n\"\q$SET" # c"#, "A=$SET\n\"\\qv"),
        ("A=\"a\n# b\"", "A=a\n# b"),
        ("SET\nUNSET", "SET=v"),
    ] {
        let file = load(&[("c.yaml", with_keys("env_file: e").as_str()), ("e", text)], &[]).unwrap();
        assert_eq!(environment(&file.services[0]), [expected]);
    }
}

#[test]
fn sources_of_variables_have_a_precedence() {
    let text = with_keys(
        "environment: [A=own, SET, DOT, N]\nenv_file: [e, {path: f, format: raw}, e, {path: g, required: false}]",
    );
    let files = [
        ("c.yaml", text.as_str()),
        (".env", "SET=no\nDOT=$SET"),
        ("e", "A=e\nB=e\nC=$A\nN=e"),
        ("f", "B='$f'"),
    ];
    assert_eq!(
        environment(&load(&files, &[]).unwrap().services[0]),
        ["A=own", "B='$f'", "C=own", "DOT=v", "N", "SET=v"]
    );
}

#[test]
fn commands_are_split_without_a_shell() {
    for (text, expected) in [
        (r#"a "b \" c"'d\e' "" f\ g\t"#, &["a", r#"b " cd\e"#, "", "f g\t"][..]),
        ("sh -c 'a && b';", &["sh", "-c", "a && b"]),
        ("|\n  a #b\n  c", &["a", "#b", "c"]),
        ("[a b, '>']", &["a b", ">"]),
        ("''", &[]),
    ] {
        assert_eq!(service(&format!("command: {text}")).command.unwrap(), expected);
    }
    assert_eq!(service("entrypoint:").entrypoint, None);
}

#[test]
fn health_checks_inherit_zero_and_missing_fields() {
    let check = |keys| service(&format!("healthcheck: {{{keys}}}")).healthcheck;
    assert_eq!(check("test: a b").test.unwrap(), ["/bin/sh", "-c", "a b"]);
    assert_eq!(check("test: [CMD-SHELL, a b]"), check("test: a b"));
    assert_eq!(check("test: [CMD, a, b]").test.unwrap(), ["a", "b"]);
    assert_eq!(check("test: [NONE]").test, Some(Vec::new()));
    assert_eq!(check("test: a, disable: true").test, Some(Vec::new()));
    let expected = Healthcheck {
        interval: Some(Duration::from_millis(60_107)),
        retries: Some(4),
        ..Healthcheck::default()
    };
    assert_eq!(check("interval: 1m0.1s7ms, timeout: 0s, retries: '4'"), expected);
}

#[test]
fn restarts_and_replicas_have_two_spellings() {
    assert_eq!(service("restart: no").restart, Restart::No);
    assert_eq!(service("restart: unless-stopped").restart, Restart::Always);
    assert_eq!(service("scale: 2").replicas, 2);
    let deployed = service("restart: always\ndeploy: {replicas: 3, restart_policy: {condition: on-failure}}");
    assert_eq!((deployed.replicas, deployed.restart), (3, Restart::OnFailure));
}

#[test]
fn signals_have_names_and_numbers() {
    assert_eq!(
        ["SIGTERM", "int", "9", "SYS", "SIGRTMIN+3", "RTMAX-1"].map(parse_signal),
        [15, 2, 9, 31, 37, 63].map(Some)
    );
    assert_eq!(["", "0", "65", "SIG", "RTMIN+255", "RTMAX-31"].map(parse_signal), [None; 6]);
    assert_eq!(service("stop_signal: SIGQUIT").stop_signal, Some(3));
}

#[test]
fn mounts_come_from_four_keys() {
    let file = file(
        "
services:
  a:
    image: a
    volumes: [./x/../y:/a/:ro, ~/z:/b, /c, {type: volume, source: w, target: /d, read_only: true}, x:/e]
    tmpfs: /f:size=1m
    configs: [{source: c, target: /g}]
    secrets: [s]
volumes: {v: {name: same}, w: {name: same}, x: {driver_opts: {o: bind, device: /srv}}}
configs: {c: {file: c.yaml}}
secrets: {s: {file: c.yaml}}",
    )
    .unwrap();
    let bind = |path| Source::Bind(file.directory.join(path));
    let expected = [
        (bind("y"), "/a", true),
        (bind("/users/me/z"), "/b", false),
        (Source::Anonymous, "/c", false),
        (Source::Volume("v".into()), "/d", true),
        (bind("/srv"), "/e", false),
        (Source::Tmpfs, "/f", false),
        (bind("c.yaml"), "/g", true),
        (bind("c.yaml"), "/run/secrets/s", true),
    ];
    assert_eq!(
        file.services[0].mounts,
        expected.map(|(source, target, is_read_only)| Mount { source, target: target.into(), is_read_only })
    );
}

#[test]
fn only_noticeable_differences_warn() {
    let warnings = |keys| file(&(with_keys(keys) + "networks: {n: }")).unwrap().warnings;
    assert_eq!(warnings("ports: [80]\ncpus: 1\nx-a: 1\nread_only: false\nnetworks: [n, default]"), [""; 0]);
    for (keys, expected) in [
        ("user: $UNSET$UNSET", "c.yaml:5: the variable `UNSET` is not set"),
        ("environment: {A: 1.10}", "c.yaml:5: Compose reads `1.10` as `1.1`"),
        ("privileged: true", "c.yaml:5: `privileged` only allows io_uring"),
        ("security_opt: [no-new-privileges]", "c.yaml:5: `security_opt` is ignored, except"),
        ("volumes: [./v:/v:roz]", "c.yaml:5: the unknown mount option `roz` is ignored"),
        ("extra_hosts: [h:host-gateway]", "cannot reach the machine"),
        ("networks: [n]", "`a` and `b` share no network"),
    ] {
        assert!(matches!(&warnings(keys)[..], [warning] if warning.contains(expected)), "{keys}");
    }
}

#[test]
fn a_known_entry_keeps_the_variables_that_messages_mask() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().display().to_string();
    let dotenv = format!("URL=db://tulip-harbour\nSHORT=lost\nPATTERN=order .. is lost\nDATA={path}\n");
    for (entry, expected) in [
        ("= a: ${TOKEN} at ${URL}", "= a: ${TOKEN} at ${URL}"),
        ("= a: $${TOKEN} at $${URL}", "= a: ${TOKEN} at ${URL}"),
        ("${SHORT} ${UNSET:-twice} $$5", "lost twice $5"),
        ("= a: ${PATTERN}", "= a: order .. is lost"),
        ("no ${DATA}", &format!("no {path}")),
        ("no $${DATA}", &format!("no {path}")),
    ] {
        let text = format!("{}x-samestep: {{known: ['{entry}']}}", with_keys("env_file: a.env"));
        let files = [("c.yaml", &*text), (".env", &dotenv), ("a.env", "TOKEN=walnut-ferry-9")];
        let file = load(&files, &[]).unwrap();
        assert_eq!(file.settings.known, [expected]);
        assert!(file.warnings.is_empty(), "{entry}");
    }
}
