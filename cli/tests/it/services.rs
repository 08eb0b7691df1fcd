//! The start, the names and the ends of services.

use samestep_test_support::require;

use crate::export::installed;
use crate::project::Project;

#[test]
fn services_start_in_order_with_their_names_and_settings() {
    let project = require!(Project::new(
        r#"
services:
  job: {command: sh -c 'sleep 3; touch /v/job', volumes: [v:/v]}
  db:
    command: sh -ec 'test -e /v/job; sleep 5; touch /v/db; exec sleep infinity'
    container_name: Primary
    networks: {default: {ipv4_address: 172.20.0.7}}
    healthcheck: {test: test -e /v/db, interval: 1s, retries: 10}
    depends_on: {job: {condition: service_completed_successfully}}
    volumes: [v:/v]
  web:
    command: sh -ec 'test -e /v/db; exec sleep infinity'
    scale: 2
    depends_on: {db: {condition: service_healthy}}
    volumes: [v:/v]
  client:
    command: ./check
    user: "70:71"
    hostname: me
    working_dir: /app
    environment: [COLOR]
    volumes: [.:/app:ro]
volumes: {v: }
x-samestep: {clients: [client], faults: none}
"#
    ));
    project.write(".env", "COLOR=red\n");
    project.script(
        "check",
        r#"set -x
        test "$(id -u):$(id -g) $(uname -n) $COLOR $SAMESTEP_FAULT_SECONDS" = '70:71 me red 30'
        getent ahostsv4 primary | grep 172.20.0.7
        test $(getent ahostsv4 web | grep -c STREAM) = 2
        test ! -e sim-failures"#,
    );
    project.expect("test --runs 2", 0, "PASSED: 2 runs checked the exit code of client");
}

#[test]
fn a_service_is_a_container_with_the_names_of_docker() {
    let project = require!(Project::new(
        r"
name: shop
services:
  db: {command: sleep infinity, networks: [default, back]}
  cache: {command: sleep infinity, container_name: Store}
  job: {command: bash -c 'trap exit\ 0 TERM; test $$$$ = 7 && echo logged >/proc/1/fd/1 && kill 1; exit 1', init: true}
  client:
    command: /app/check
    hostname: me
    domainname: example.test
    depends_on: {job: {condition: service_completed_successfully}}
    volumes: [.:/app:ro]
networks: {back: {name: rear}}
x-samestep: {clients: [client], faults: none, duration: 1s, date: 2031-07-24}
"
    ));
    project.script(
        "check",
        r#"set -x
        address() { getent ahostsv4 $1 | head -1 | cut -d ' ' -f 1; }
        test "$$ $(date +%F)" = '1 2031-07-24'
        for name in db.shop_default db.rear shop-db-1.rear; do test $(address $name) = $(address db); done
        getent hosts $(address db) | grep -E ' shop-db-1[.](rear|shop_default)$'
        getent hosts $(address cache) | grep ' Store.shop_default$'
        grep 'me.example.test me$' /etc/hosts
        test -z "$(address job)""#,
    );
    project.expect("test --runs 2", 0, "PASSED");
}

#[test]
fn a_start_that_needs_sorted_directories_is_a_failure() {
    let project = require!(Project::new(
        "services:
  db: {command: sh -ec 'mkdir /log; cd /log; touch 1 2 3 4 5 6 7; ls -U | sort -c; exec sleep infinity'}
  client: {command: 'true'}
x-samestep: {clients: [client], faults: none}"
    ));
    project.expect("test --runs 4 --fail-fast", 1, "directories list their entries in the order of a hash");
}

#[test]
fn a_search_that_has_tested_nothing_is_inconclusive() {
    let cases = [
        ("{command: sleep infinity}", "", "nothing was checked"),
        ("{command: sleep infinity}, b: {command: 'true'}", "clients: [b]", "the first tenth of the faults"),
        ("{command: no-such-program}", "", "no-such-program"),
        ("{command: sh -c 'echo bad flag; exit 4'}", "", "a exited with code 4: bad flag"),
        (
            "{command: sleep infinity, healthcheck: {test: echo not yet; false}}",
            "",
            "a is not healthy: its health check exited with code 1: not yet",
        ),
        (
            "{command: sleep infinity, healthcheck: {test: [CMD, missing]}}",
            "",
            "the `healthcheck` of a cannot",
        ),
        ("{command: sleep infinity}", "ready: setup_complete", "no program has called `setup_complete`"),
        (
            "{command: sleep infinity, healthcheck: {test: sleep 99}}, b: {command: 'true', depends_on: {a: {condition: service_healthy}}}",
            "",
            "a is unhealthy after 3 attempts",
        ),
        (
            "{command: sleep infinity}, b: {command: bash -c 'sleep 20; cat </dev/tcp/a/80; true'}",
            "clients: [b]",
            "starved",
        ),
    ];
    for (services, settings, text) in cases {
        let project =
            require!(Project::new(&format!("services: {{a: {services}}}\nx-samestep: {{{settings}}}")));
        project.expect("test --runs 2", 3, text);
        assert!(!project.path("sim-regressions").exists());
    }
}

#[test]
fn a_server_that_restarts_is_ready_once_it_stops_failing() {
    let cases = [
        ("sh -c 'echo bad flag >&2; exit 1'", 3, "bad flag"),
        ("sh -c 'mkdir /once && exit 1; exec sleep infinity'", 0, "PASSED"),
        ("sh -c 'mkdir /once && exit 1; sleep 1.5'", 0, "PASSED"),
        ("sh -c 'sleep 1.5; echo no database >&2; exit 1'", 3, "a keeps failing: its program exited"),
    ];
    for (command, code, text) in cases {
        let project = require!(Project::new(&format!(
            "services: {{a: {{command: {command}, restart: on-failure}}, b: {{command: sleep infinity}}, \
             c: {{command: 'true'}}}}\nx-samestep: {{clients: [c], faults: none}}"
        )));
        project.expect("test --runs 1 --shrink 0", code, text);
    }
}

#[test]
fn a_server_restarts_only_as_often_as_its_policy_allows() {
    require!(installed("perl"));
    for (policy, code, text) in [
        ("restart: 'on-failure:2'", 0, "PASSED"),
        ("restart: 'on-failure:0'", 0, "PASSED"),
        ("restart: 'on-failure:1'", 1, "a exited with code 4"),
        ("deploy: {restart_policy: {condition: on-failure, max_attempts: 1}}", 1, "a exited with code 4"),
    ] {
        let project = require!(Project::new(&format!(
            "services: {{a: {{command: bash -c 'mkdir /1 || mkdir /2 || exec sleep infinity; sleep 3; true </dev/tcp/d/80; exit 4', {policy}}}, \
             d: {{command: [perl, -e, 'sleep 8; {LISTEN}']}}, b: {{command: 'true'}}}}\nx-samestep: {{clients: [b], faults: none}}"
        )));
        project.expect("test --runs 1 --shrink 0", code, text);
    }
}

#[test]
fn a_server_may_restart_until_another_is_up() {
    let check = ", healthcheck: {test: test -e /v/up, interval: 1s}";
    for (file, health, settings, code, text) in [
        ("up", "", "", 0, "PASSED"),
        ("up", check, "", 0, "PASSED"),
        ("other", "", "", 3, "a keeps failing: its program exited with code 1: no database"),
        ("other", check, "", 3, "a keeps failing: its program exited with code 1: no database"),
        ("other", "", "ready: setup_complete", 3, "exited with code 1: no database"),
    ] {
        let project = require!(Project::new(&format!(
            r#"
services:
  a: {{command: "sh -c 'test -e /v/up && exec sleep infinity; echo no database; exit 1'", restart: always, volumes: [v:/v]{health}}}
  b: {{command: sh -c 'sleep 20; touch /v/{file}; exec sleep infinity', volumes: [v:/v]}}
  c: {{command: "true"}}
volumes: {{v: }}
x-samestep: {{clients: [c], faults: none, timeout: 50s, {settings}}}
"#
        )));
        project.expect("test --runs 1 --shrink 0", code, text);
    }
}

#[test]
fn without_a_fault_a_restart_excuses_only_an_exit_with_0() {
    for (code, text) in [(0, "a restart hid an exit: a exited with code 0"), (1, "no fault has acted")] {
        let project = require!(Project::new(&format!(
            "services: {{a: {{command: sh -c 'mkdir /once || exec sleep infinity; sleep 4; exit {code}', restart: always, \
             healthcheck: {{test: 'true', interval: 1s}}}}, b: {{command: 'true'}}}}\nx-samestep: {{clients: [b], faults: none}}"
        )));
        project.expect("test --runs 1 --shrink 0", code, text);
    }
}

#[test]
fn a_server_that_fails_late_in_its_last_start_fails_the_run() {
    for (seconds, restart, text) in
        [(6, "no", "stale lock"), (6, "always", "crash loop"), (25, "always", "crash loop")]
    {
        let project = require!(Project::new(&format!(
            "services: {{a: {{command: sh -c 'mkdir /lock && sync && exec sleep infinity; sleep {seconds}; echo stale lock >&2; \
             exit 1', restart: '{restart}'}}, b: {{command: sleep 4}}}}\nx-samestep: {{clients: [b], duration: 4s}}"
        )));
        project.expect("test --runs 40 --fail-fast --shrink 0", 1, text);
    }
}

#[test]
fn a_server_that_serves_only_briefly_after_a_crash_fails_the_run() {
    for (end, text) in [
        ("touch /sick; exec sleep infinity", "a is not healthy, although all faults are healed"),
        ("exit 0", "a is in a crash loop, although no fault acts: a exited with code 0"),
    ] {
        let project = require!(Project::new(&format!(
            r"
services:
  a:
    command: sh -c 'rm -f /sick; mkdir /lock && sync && exec sleep infinity; sleep 15; {end}'
    healthcheck: {{test: test ! -e /sick, interval: 1s}}
    restart: always
  b: {{command: sleep 4}}
x-samestep: {{clients: [b], duration: 4s, timeout: 40s}}
"
        )));
        project.expect("test --runs 40 --fail-fast --shrink 0", 1, text);
    }
}

#[test]
fn a_server_may_restart_until_timeout_while_another_recovers() {
    require!(installed("perl"));
    for (delay, file, client, code, text) in [
        (0, "up", "4", 0, "a restart hid an exit: a exited with code 1: no database"),
        (3, "up", "4", 0, "PASSED"),
        (3, "other", "4", 1, "a is in a crash loop"),
        (3, "other", "infinity", 1, "a is in a crash loop"),
    ] {
        // The first start of `a` outlasts the wait for a ready system.
        let project = require!(Project::new(&format!(
            r"
services:
  a:
    command: bash -c 'mkdir /once && sleep 4; sleep {delay}; test -e /v/up && exec sleep infinity; true </dev/tcp/b/80; echo no database >&2; exit 1'
    restart: on-failure
    volumes: [v:/v]
  b: {{command: [perl, -e, 'sleep 90; mkdir q(/v/{file}); -e q(/v/up) or sleep; {LISTEN}'], volumes: [v:/v]}}
  c: {{command: sleep {client}}}
volumes: {{v: }}
x-samestep: {{clients: [c], faults: none, timeout: 2m}}
"
        )));
        project.expect("test --runs 1 --shrink 0", code, text);
    }
}

#[test]
fn a_server_stops_after_those_that_depend_on_it() {
    for (seconds, text) in
        [(2, "app exited with code 5: db is up"), (8, "app exited with code 5: db is gone")]
    {
        let project = require!(Project::new(
            r#"
services:
  db: {command: sh -c 'trap "echo gone >/v/db; exit" TERM; echo up >/v/db; sleep infinity & wait', volumes: [v:/v]}
  job: {command: "true", depends_on: [db]}
  app: {command: /app/run, depends_on: {job: {condition: service_completed_successfully}}, volumes: [v:/v, ".:/app:ro"]}
  c: {command: "true"}
volumes: {v: }
x-samestep: {clients: [c], faults: none}
"#
        ));
        project.script(
            "run",
            &format!("trap 'sleep {seconds}; echo db is $(cat /v/db); exit 5' TERM; sleep infinity & wait"),
        );
        project.expect("test --runs 1", 0, text);
    }
}

#[test]
fn a_system_that_does_not_recover_fails() {
    let once = "command: sh -ec 'mkdir /once; sync; exec sleep infinity'";
    let sick = "command: sh -c 'mkdir /once || touch /sick; sync; exec sleep infinity', healthcheck: {test: test ! -e /sick}";
    let cases = [
        (once.to_owned(), "sleep 30", "a exited with code 1"),
        (format!("{once}, restart: always"), "sleep 30", "crash loop"),
        (sick.to_owned(), "sleep 30", "a is not healthy, although all faults are healed"),
        ("command: sleep infinity".to_owned(), "sleep infinity", "the client b has not ended"),
    ];
    for (server, client, text) in cases {
        let compose = format!(
            "services: {{a: {{{server}}}, b: {{command: {client}}}}}\nx-samestep: {{clients: [b], timeout: 40s}}"
        );
        require!(Project::new(&compose)).expect("test --fail-fast --shrink 0", 1, text);
    }
}

#[test]
fn a_stop_sends_the_signal_of_the_service() {
    let project = require!(Project::new(
        r#"
services:
  a: {command: sh -c 'trap "echo got it; exit 5" USR1; sleep infinity & wait', stop_signal: SIGUSR1}
  b: {command: "true"}
x-samestep: {clients: [b], faults: none}
"#
    ));
    project.expect("test --runs 1", 0, "after a request to stop, a exited with code 5: got it");
}

#[test]
fn a_mistake_in_the_file_is_an_error_with_its_line() {
    let cases = [
        ("  a: {comand: x}", "compose.yaml:2: unknown key"),
        ("  a: {command: x, user: no-such-user}", "compose.yaml:2: service a: /etc/passwd has no"),
        ("  a: {command: x}\nx-samestep: {checker: magic}", "compose.yaml:3: "),
        (
            "  a: {command: x}\n  b: {command: x, depends_on: {a: {condition: service_healthy}}}",
            "`healthcheck`",
        ),
    ];
    for (services, text) in cases {
        require!(Project::new(&format!("services:\n{services}"))).expect("test", 2, text);
    }
}

#[test]
fn a_rust_test_can_add_faults_to_a_project() {
    let files = require!(Project::new(
        "services: {a: {command: sh -ec 'mkdir /once; exec sleep infinity'}, c: {command: 'true'}}\n\
         x-samestep: {clients: [c], faults: none}"
    ));
    let project = samestep_compose::Project::load(files.path("compose.yaml")).unwrap();
    let check = samestep_sim::Check::new().seeds(1).without_regressions().without_process();
    assert!(check.report(|test| project.define(test)).is_ok());
    let report = check.report(|test| {
        project.define(test);
        test.inject("kill", |faults| async move {
            faults.kill_process("a");
            Ok(())
        });
    });
    assert!(report.text().contains("a exited with code 1"), "{}", report.text());
}

#[test]
fn a_rust_test_has_the_verdict_of_the_command() {
    let erratic = "a: {command: sh -c 'mkdir /once || exit 0; exec sleep infinity'}, c: {command: sleep 2}";
    let dying = "a: {command: sh -c 'sleep 3; exit 5'}, c: {command: sleep 2}";
    let cases = [
        ("a: {command: sleep infinity}", "", 3, "nothing was checked"),
        ("a: {command: sleep infinity}, c: {command: 'true'}", "clients: [c]", 3, "first tenth"),
        (erratic, "clients: [c]", 1, "it keeps running without faults"),
        (dying, "clients: [c], faults: none, known: [code 5]", 3, "before their checks"),
        ("c: {command: sh -c 'sleep 2; exit 7'}", "clients: [c], known: [code 7]", 3, "known: "),
        (
            "b: {command: sleep 2}, c: {command: sh -c 'exit 7'}",
            "clients: [b, c], known: [code 7]",
            0,
            "known: ",
        ),
    ];
    for (services, settings, code, text) in cases {
        let files = require!(Project::new(&format!(
            "services: {{{services}}}\nx-samestep: {{duration: 2s, {settings}}}"
        )));
        files.expect("test --runs 8 --shrink 0", code, text);
        let project = samestep_compose::Project::load(files.path("compose.yaml")).unwrap();
        let check =
            samestep_sim::Check::new().seeds(8).shrink_runs_max(0).without_regressions().without_process();
        let report = check.report(|test| project.define(test));
        assert!(report.is_ok() == (code == 0) && report.text().contains(text), "{}", report.text());
    }
}

#[test]
fn the_shortest_timeout_leaves_room_for_the_fixed_waits() {
    let project =
        require!(Project::new("services: {a: {command: sleep infinity}}\nx-samestep: {timeout: 1s}"));
    project.expect("test --runs 2", 3, "nothing was checked");
}

#[test]
fn clients_may_have_exponentially_many_paths_of_dependencies() {
    let names: Vec<String> = (0..40).map(|index| format!("c{index}")).collect();
    let service = |index| format!("c{index}: {{command: 'true', depends_on: {:?}}}", &names[..index]);
    let services = (0..names.len()).map(service).collect::<Vec<_>>().join(", ");
    let compose = format!("services: {{{services}}}\nx-samestep: {{clients: {names:?}, faults: none}}");
    require!(Project::new(&compose)).expect("test --runs 1", 0, "PASSED");
}

/// Opens port 80, in Perl. Only a port that opens later excuses the exit of a server that it has refused.
const LISTEN: &str = "socket(S, 2, 1, 0); bind(S, pack(q(Snx12), 2, 80)); listen(S, 9); sleep";
