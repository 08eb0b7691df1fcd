//! Tests of the loader.

mod checkers;
mod input;
mod projects;
mod refusals;
mod values;

use super::{File, Selection, Service};

/// Writes `files`, and loads those whose names end in `.yaml`. An error comes without the directory.
fn load(files: &[(&str, impl AsRef<[u8]>)], variables: &[(&str, &str)]) -> Result<File, String> {
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path().join("My Shop");
    std::fs::create_dir_all(directory.join("sub")).unwrap();
    for (name, content) in files {
        std::fs::write(directory.join(name), content).unwrap();
    }
    let paths = files.iter().map(|(name, _)| directory.join(name));
    let paths: Vec<_> = paths.filter(|path| path.extension().is_some_and(|end| end == "yaml")).collect();
    let variables = VARIABLES.iter().chain(variables).map(|&(name, value)| (name.into(), value.into()));
    super::load(&Selection { files: paths, ..Selection::default() }, &variables.collect(), &[]).map_err(
        |refusal| {
            let lines: Vec<String> = refusal.errors.iter().map(ToString::to_string).collect();
            lines.join("\n").replace(&format!("{}/", directory.display()), "")
        },
    )
}

fn file(text: &str) -> Result<File, String> {
    load(&[("c.yaml", text)], &[])
}

/// Returns a file whose service `a` has `keys` from line 5 on. There is also a service `b`.
fn with_keys(keys: &str) -> String {
    format!("services:\n  b: {{image: b}}\n  a:\n    image: a\n    {}\n", keys.replace('\n', "\n    "))
}

fn service(keys: &str) -> Service {
    file(&with_keys(keys)).unwrap().services.remove(0)
}

fn environment(service: &Service) -> Vec<String> {
    let variables = service.environment.iter();
    variables
        .map(|(name, value)| value.as_ref().map_or(name.clone(), |value| format!("{name}={value}")))
        .collect()
}

#[track_caller]
fn assert_refused(result: Result<File, String>, location: &str, reason: &str) {
    let error = result.expect_err(reason);
    assert!(error.starts_with(location) && error.contains(reason), "{error}\nlacks {location} {reason}");
}

const VARIABLES: [(&str, &str); 3] = [("SET", "v"), ("EMPTY", ""), ("HOME", "/users/me")];
