//! Plain names, with scripts in place of Docker and Podman.

use std::process::Command;

use super::*;

pub(super) fn mock(fixture: &mut Fixture, engine: &str, inspect: &str, save: &str) {
    let prologue = "#!/bin/sh\ncd \"$PATH\"\necho \"$*\" >>calls";
    fixture.write("script", format!("{prologue}\nif [ $1 = save ]; then {save}; else {inspect}; fi\n"));
    // If this process wrote the executable, another test's fork could cause `ETXTBSY`.
    assert!(
        Command::new("install")
            .args([fixture.path("script"), fixture.path(engine)])
            .status()
            .unwrap()
            .success()
    );
    fixture.set("PATH", fixture.path(""));
}

#[test]
fn an_image_is_saved_once_per_id() {
    let mut fixture = Fixture::new(&[]);
    for entries in ["a=1", "a=2"] {
        let id = digest(entries);
        mock(&mut fixture, "docker", &format!("echo {id}"), "command -p cat saved");
        fixture.write("saved", docker_archive(entries));
        fixture.write("calls", "");
        fixture.load("app");
        assert_eq!(list(&fixture.load("app")), entries);
        let inspect = "image inspect --format {{.Id}} app";
        assert_eq!(
            fs::read_to_string(fixture.path("calls")).unwrap(),
            format!("{inspect}\nsave {id}\n{inspect}\n")
        );
    }
}

#[test]
fn podman_is_tried_after_docker() {
    let mut fixture = Fixture::new(&[]);
    mock(&mut fixture, "docker", "exit 1", "exit 1");
    mock(&mut fixture, "podman", &format!("echo {}", Digest::of("").as_hex()), "command -p cat saved");
    fixture.write("saved", docker_archive("a"));
    assert_eq!(list(&fixture.load("app")), "a");
}

#[test]
fn a_missing_image_gets_the_answer_of_the_engine() {
    let mut fixture = Fixture::new(&[]);
    fixture.refuses("app:1", "neither docker nor podman is in PATH");
    mock(&mut fixture, "docker", "echo No such image >&2; exit 1", "exit 1");
    fixture.refuses("app:1", "`docker image inspect` failed: No such image");
    for name in ["", "--help", "a b"] {
        fixture.refuses(name, "no name of an image");
    }
}

#[test]
fn a_failed_or_endless_save_is_reported() {
    let mut fixture = Fixture::new(&[]);
    fixture.set("SAMESTEP_IMAGE_BYTES_MAX", "4K");
    for (save, expected) in [
        ("echo broken >&2; exit 1", "`docker save` failed: broken"),
        ("while echo more; do :; done", "4096 bytes"),
    ] {
        mock(&mut fixture, "docker", &format!("echo {}", digest("")), save);
        fixture.refuses("app", expected);
    }
}
