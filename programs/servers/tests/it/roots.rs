//! Debian's packages in a root directory from debootstrap, and a root with BusyBox and musl.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use programs_servers::find_root;
use samestep_guest::{Container, Program};
use samestep_provider_traits::TaskProvider;
use samestep_test_support::{Missing, require};

use crate::counter;
use crate::scenario::{Scenario, tests};

/// A shell script in `root`, beside the directory `files`.
pub(crate) fn script(root: &Path, text: &str) -> Program {
    Program::executable("sh").args(["-ec", text]).root(root).copy("files", "/app").current_dir("/app")
}

fn haproxy() -> Result<Scenario, Missing> {
    let root = find_root("debian")?;
    Ok(Scenario::new(move |test, runner| {
        let root = root.clone();
        runner.servers(test, "counter", 1, |_| Program::executable(env!("CARGO_BIN_EXE_counter")));
        runner.servers(test, "server", 1, move |_| {
            script(&root, "until haproxy -W -f haproxy.cfg; do sleep 1; done")
        });
        counter::add_clients(test);
    }))
}

fn puma() -> Result<Scenario, Missing> {
    let root = find_root("debian")?;
    let scenario = Scenario::new(move |test, runner| {
        let root = root.clone();
        // If SIGTERM arrives while Ruby initializes itself, Ruby exits with 1. It does that on Linux too.
        runner
            .servers(test, "server", 1, move |_| script(&root, "exec puma --workers 2 --port 80 counter.ru"))
            .allow_shutdown_errors();
        counter::add_clients(test);
    });
    Ok(scenario.expect_lines(2, "booted in"))
}

/// Two programs on one node. Both start as root, and become www-data.
fn php_fpm() -> Result<Scenario, Missing> {
    const PHP: &str = "install -d -o www-data /run/php /var/lib/counter; sync; exec php-fpm8.2 --nodaemonize --force-stderr";
    let root = find_root("debian")?;
    Ok(Scenario::new(move |test, runner| {
        let (root, runner) = (root.clone(), runner.clone());
        test.node("server", 1, move |node| {
            let run = |text| {
                let program = script(&root, text).user("root", 0).stop_when(node.shutdown().requested());
                runner.clone().run(program, node.clone())
            };
            let php = run(PHP);
            let proxy = node.providers().task().spawn("haproxy", run("exec haproxy -f haproxy-php.cfg"));
            async move { php.await.and(proxy.await?) }
        });
        counter::add_clients(test);
    }))
}

fn erlang() -> Result<Scenario, Missing> {
    let root = find_root("debian")?;
    Ok(Scenario::new(move |test, runner| {
        for name in ["server", "store"] {
            let root = root.clone();
            runner.servers(test, name, 1, move |_| {
                script(
                    &root,
                    "epmd -daemon; until epmd -names; do sleep 0.1; done; exec escript counter.escript $0",
                )
                .arg(name)
            });
        }
        counter::add_clients(test);
    }))
}

/// An entry script runs `chown` and `initdb`, and drops to `postgres`. The clients run `psql` on its node.
fn postgres() -> Result<Scenario, Missing> {
    let root = find_root("debian")?;
    let scenario = Scenario::new(move |test, runner| {
        let (root, container) = (root.clone(), Container::new());
        let own = container.clone();
        runner.servers(test, "server", 1, move |_| {
            script(&root, "exec ./postgres-entry.sh").user("root", 0).container(&own)
        });
        let increment = move |_| {
            // The server takes the user's name from the socket.
            let psql = Program::executable("runuser").args([
                "-u",
                "postgres",
                "--",
                "/usr/lib/postgresql/15/bin/psql",
            ]);
            let psql = psql.args(["-qtAc", "UPDATE counter SET count = count + 1 RETURNING count"]);
            let container = container.clone();
            async move { String::from_utf8(container.exec(psql).await.unwrap().stdout).ok()?.trim().parse().ok() }
        };
        // Under faults, `initdb` can take the whole run.
        let first = increment.clone();
        test.setup("ready", move |node| {
            let increment = first.clone();
            async move {
                while increment(node.clone()).await.is_none() {
                    node.sleep(Duration::from_millis(200)).await;
                }
                Ok(())
            }
        });
        counter::add_clients_with(test, increment);
    });
    Ok(scenario.expect_lines(1, "the data belongs to postgres"))
}

fn musl() -> Result<Scenario, Missing> {
    const ENTRY: &str = "mkdir -p /data; chown counter /data; sync; cd /data; stat -c 'count of %U' count || true; \
                         exec su -p counter -c 'exec counter'";
    let root = find_root("musl")?;
    let scenario = Scenario::new(move |test, runner| {
        let root = root.clone();
        runner.servers(test, "server", 1, move |_| script(&root, ENTRY).user("root", 0));
        counter::add_clients(test);
    });
    Ok(scenario.expect_lines(1, "count of counter"))
}

tests!(haproxy, puma, php_fpm, erlang, postgres, musl);

#[test]
fn no_file_of_a_root_changes() {
    /// Each path, with the time of the last change of its inode.
    fn changes(path: PathBuf, all: &mut Vec<(PathBuf, i64, i64)>) -> io::Result<()> {
        let found = path.symlink_metadata()?;
        all.push((path.clone(), found.ctime(), found.ctime_nsec()));
        if found.is_dir()
            && let Ok(entries) = fs::read_dir(path)
        {
            for entry in entries {
                changes(entry?.path(), all)?;
            }
        }
        Ok(())
    }
    const VANDAL: &str =
        "echo x >>/etc/passwd; chown -R 7 /etc; mv /etc /old; rm -rf /var /bin/ls; ! ls / 2>/dev/null; sync";
    for name in ["debian", "musl"] {
        let (root, mut before, mut after) = (require!(find_root(name)), Vec::new(), Vec::new());
        changes(root.clone(), &mut before).unwrap();
        let own = root.clone();
        samestep_sim::DiskImage::prepare(move |node| {
            let run = script(&own, VANDAL).user("root", 0).run(node.providers());
            async move { Ok(run.await?) }
        });
        changes(root, &mut after).unwrap();
        assert!(before == after, "a run has changed the root {name}");
    }
}
