//! Programs of our own: in Rust, Go, Java, C#, Python, JavaScript and the shell.

use std::path::PathBuf;

use programs_servers::find;
use programs_support::guest_support;
use samestep_guest::Program;
use samestep_test_support::Missing;

use crate::counter;
use crate::scenario::{Scenario, tests};

/// An HTTP server with a durable counter. An interpreter gets a `script` from the directory `files`.
fn http_counter(path: PathBuf, script: Option<&'static str>) -> Scenario {
    Scenario::new(move |test, runner| {
        let path = path.clone();
        runner.servers(test, "server", 1, move |_| {
            Program::executable(&path).args(script).copy("files", "/srv").current_dir("/srv")
        });
        counter::add_clients(test);
    })
}

fn dynamic_rust() -> Result<Scenario, Missing> {
    guest_support().map(|()| http_counter(env!("CARGO_BIN_EXE_counter").into(), None))
}

fn static_rust() -> Result<Scenario, Missing> {
    guest_support().map(|()| http_counter(concat!(env!("OUT_DIR"), "/static-counter").into(), None))
}

fn go() -> Result<Scenario, Missing> {
    Ok(http_counter(find("go-counter")?, None))
}

fn java() -> Result<Scenario, Missing> {
    Ok(http_counter(find("java-counter")?, None))
}

fn dotnet() -> Result<Scenario, Missing> {
    Ok(http_counter(find("dotnet-counter")?, None))
}

fn python() -> Result<Scenario, Missing> {
    Ok(http_counter(find("python3")?, Some("counter.py")))
}

fn node_js() -> Result<Scenario, Missing> {
    Ok(http_counter(find("node")?, Some("counter.js")))
}

fn bun() -> Result<Scenario, Missing> {
    Ok(http_counter(find("bun")?, Some("counter.js")))
}

fn pipeline() -> Result<Scenario, Missing> {
    guest_support()?;
    let scenario = Scenario::new(|test, runner| {
        let runner = runner.clone();
        test.client("shell", move |node| {
            let shell =
                Program::executable("/bin/sh").arg("pipeline.sh").copy("files/pipeline.sh", "pipeline.sh");
            runner.clone().run(shell, node)
        });
    });
    Ok(scenario.expect_lines(1, "3 lines, and the largest number is 20000"))
}

tests!(dynamic_rust, static_rust, go, java, dotnet, python, node_js, bun, pipeline);
