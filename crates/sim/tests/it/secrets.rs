//! No file of a Rust test has a secret: each source of a secret, each kind of failure, and each way to write files.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

use samestep_provider_traits::{TcpListener, TcpStream};
use samestep_sim::{Check, Test, assert_always};

const NAME: &str = "secrets::no_file_has_a_secret";
/// Set in the processes that this test starts.
const KIND: &str = "FAILURE_KIND";
const VARIABLES: [(&str, &str); 2] =
    [("API_TOKEN", "tulip-harbour"), ("DATABASE_URL", "pg://app:hunter2@db")];
const SECRETS: [&str; 3] = ["tulip-harbour", "hunter2", "from-the-dotenv"];
/// No rule takes this for a secret, and still it must not reach the regression file.
const UNKNOWN: &str = "marigold";

#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "the test starts itself again, with secrets in the environment"
)]
fn no_file_has_a_secret() {
    if let Ok(kind) = env::var(KIND) {
        let check = Check::new().seeds(2).without_process().regressions("regressions.txt");
        check.run(|test| define(test, &kind));
        panic!("the planted failure was missed");
    }
    for kind in ["error", "panic", "check", "setup"] {
        let directory = tempfile::tempdir().unwrap();
        let top = directory.path();
        fs::write(top.join(".env"), "export SIGNING=\"from-the-dotenv\"\r\n").unwrap();
        for variables in [
            &[][..],
            &[("SIM_SEED", "1"), ("SIM_TIMELINE", "run.html")],
            &[("SIM_SEED", "1"), ("SIM_TIMELINE", "run.json")],
        ] {
            let mut command = Command::new(env::current_exe().unwrap());
            command.args(["--exact", NAME]).current_dir(top).envs(VARIABLES).envs(variables.iter().copied());
            // A harmless variable has the name of the test, which the command for a replay needs.
            let output = command
                .env(KIND, kind)
                .env("SELECTED", NAME)
                .env("CARGO_PKG_NAME", "samestep-sim")
                .env("SIM_OUTPUT", top)
                .output()
                .unwrap();
            assert!(!output.status.success(), "{kind}");
        }
        fs::remove_file(top.join(".env")).unwrap();
        let files = files_below(top);
        for (name, text) in &files {
            assert!(!SECRETS.iter().any(|it| text.contains(it)), "{kind}, {name}: {text}");
            assert!(name != "regressions.txt" || !text.contains(UNKNOWN), "{kind}: {text}");
        }
        for (wanted, part) in [
            ("regressions.txt", ", cause "),
            ("report.txt", "${API_TOKEN} ${DATABASE_URL_PASSWORD} ${SIGNING}"),
            ("report.txt", UNKNOWN),
            ("report.txt", NAME),
            ("report.json", "${SIGNING}"),
            ("timeline.html", "${SIGNING}"),
            ("run.html", "${SIGNING}"),
            ("run.json", "${SIGNING}"),
        ] {
            assert!(
                files.iter().any(|(name, text)| name == wanted && text.contains(part)),
                "{kind}, {wanted}"
            );
        }
    }
}

fn define(test: &mut Test, kind: &str) {
    let (kind, message) = (kind.to_owned(), format!("{} {UNKNOWN}", SECRETS.join(" ")));
    assert!(kind != "setup", "{message}");
    let _server = test.node("server", 1, |node| async move {
        let (stream, _) = node.listen(80).await?.accept().await?;
        Ok(stream.write_all(SECRETS.join(" ").into_bytes()).await.0?)
    });
    test.client("user", move |node| {
        let (kind, message) = (kind.clone(), message.clone());
        async move {
            node.sleep(std::time::Duration::from_secs(1)).await;
            node.connect("server:80").await?.read(vec![0; 64]).await.0?;
            assert!(kind != "panic", "{message}");
            assert_always!(kind != "check", "login", "{message}");
            Err(message.into())
        }
    });
}

/// Their names and contents.
fn files_below(path: &Path) -> Vec<(String, String)> {
    match path.read_dir() {
        Ok(entries) => entries.flat_map(|it| files_below(&it.unwrap().path())).collect(),
        Err(_) => vec![(path.file_name().unwrap().display().to_string(), fs::read_to_string(path).unwrap())],
    }
}
