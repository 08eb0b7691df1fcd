//! Several services, several files, and the settings.

use std::time::Duration;

use samestep_sim::FaultFamily;

use super::{environment, file, load, service, with_keys};
use crate::file::{Condition, Disk, FaultKind, Faults, Preset, Ready, Settings, Source};

#[test]
fn built_images_are_named_after_the_project() {
    let image = |head, variables| {
        let text = format!("{head}\nservices: {{a: {{build: .}}}}");
        load(&[("c.yaml", text)], variables).unwrap().services.remove(0).image.unwrap()
    };
    assert_eq!(image("", &[]), "myshop-a");
    assert_eq!(image("name: n$SET", &[]), "nv-a");
    assert_eq!(image("name: n", &[("COMPOSE_PROJECT_NAME", "p")]), "p-a");
    assert_eq!(service("user: $COMPOSE_PROJECT_NAME").user.unwrap(), "myshop");
}

#[test]
fn command_needs_no_image() {
    assert_eq!(file("services: {a: {command: x}}").unwrap().services[0].image, None);
}

#[test]
fn own_keys_and_earlier_anchors_win_a_merge() {
    let service = service("x-p: &p {A: p, B: p}\nx-q: &q {B: q, C: q}\nenvironment: {A: own, <<: [*p, *q]}");
    assert_eq!(environment(&service), ["A=own", "B=p", "C=q"]);
}

#[test]
fn later_files_override_earlier_ones() {
    for (first, second, merged) in [
        ("command: [a]", "command: [b]", "command: b"),
        ("command: a\nuser: u", "command:\nuser:", "user: u"),
        ("environment: [A=1, B=2]", "environment: {A: , C: 3}", "environment: [A, B=2, C=3]"),
        ("volumes: [/a:/a, /b]", "volumes: [/c:/a]", "volumes: [/c:/a, /b]"),
        ("tmpfs: /a", "tmpfs: /b", "tmpfs: [/a, /b]"),
        ("tmpfs: /a\npid: host", "tmpfs: !override /b\npid: !reset", "tmpfs: /b"),
        (
            "healthcheck: {test: [CMD, a], retries: 1}",
            "healthcheck: {test: [NONE]}",
            "healthcheck: {disable: true, retries: 1}",
        ),
    ] {
        let mut file = load(&[("c.yaml", with_keys(first)), ("d.yaml", with_keys(second))], &[]).unwrap();
        let expected = service(merged);
        file.services[0].location.clone_from(&expected.location);
        assert_eq!(file.services[0], expected);
    }
}

#[test]
fn extended_files_keep_their_directory() {
    let text = with_keys("extends: {file: sub/base.yml, service: y}\nenvironment: {B: 3}\nuser: !reset");
    let base = "services: {y: {extends: z, user: u}, z: {volumes: [./d:/d], environment: [A=$SET, B=2]}}";
    let file = load(&[("c.yaml", text.as_str()), ("sub/base.yml", base)], &[]).unwrap();
    assert_eq!(environment(&file.services[0]), ["A=v", "B=3"]);
    assert_eq!(file.services[0].user, None);
    assert_eq!(file.services[0].mounts[0].source, Source::Bind(file.directory.join("sub/d")));
}

#[test]
fn an_included_project_has_its_own_directory_and_variables() {
    let other = "
include: [../c.yml, other.yml]
services: {o: {image: $IMAGE, user: $SET, environment: [IMAGE], volumes: [./d:/d], working_dir: /o}}
x-samestep: {faults: none}";
    let files = [
        (
            "c.yaml",
            "include: [sub/other.yml]\nservices: {a: {image: i$IMAGE, depends_on: [o]}, o: {working_dir: /own}}",
        ),
        ("c.yml", "services: {z: {image: i}}"),
        ("sub/other.yml", other),
        ("sub/.env", "IMAGE=inner\nSET=inner"),
    ];
    let file = load(&files, &[]).unwrap();
    let [outer, inner, _] = &file.services[..] else { panic!("{file:?}") };
    assert_eq!(
        [&outer.image, &inner.image, &inner.user].map(Option::as_deref),
        [Some("i"), Some("inner"), Some("v")]
    );
    assert_eq!(environment(inner), ["IMAGE=inner"]);
    assert_eq!(inner.mounts[0].source, Source::Bind(file.directory.join("sub/d")));
    assert_eq!(inner.working_dir, Some("/own".into()));
    assert_eq!(file.settings, Settings::default());
    assert!(file.warnings.iter().any(|warning| warning.contains("`x-samestep` of an included file")));
}

#[test]
fn profiles_and_clients_enable_services() {
    let text = "
services:
  a: {image: i, depends_on: {b: {required: false}, z: }}
  b: {image: i, profiles: [p]}
  c: {image: i, profiles: [q], depends_on: [d]}
  d: {image: i, profiles: [r]}
  z: {image: i, scale: 0, pid: host}
";
    for (profiles, clients, expected) in
        [("", "", "a"), ("p, r", "", "abd"), ("*", "", "abcd"), ("", "c", "acd")]
    {
        let text = format!("{text}x-samestep: {{clients: [{clients}]}}");
        let services = load(&[("c.yaml", text)], &[("COMPOSE_PROFILES", profiles)]).unwrap().services;
        assert_eq!(services[0].depends_on.len(), usize::from(expected.contains('b')));
        assert_eq!(services.into_iter().map(|service| service.name).collect::<String>(), expected);
    }
}

#[test]
fn peers_give_aliases_and_dependencies() {
    let text = "
services:
  a:
    image: i
    container_name: c
    hostname: h
    domainname: d
    networks: {default: {aliases: [n, a, h], ipv4_address: 10.1.0.2}}
  b: {image: i, links: [a:l], extra_hosts: [e=10.1.0.2], depends_on: {z: {condition: service_healthy}}}
  z: {image: i}";
    let services = file(text).unwrap().services;
    assert_eq!(services[0].aliases, ["c", "e", "h", "h.d", "l", "n"]);
    assert_eq!(services[0].address, Some([10, 1, 0, 2].into()));
    assert_eq!(
        services[1].depends_on,
        [("a".into(), Condition::Started), ("z".into(), Condition::Healthy)].into()
    );
}

#[test]
fn all_settings_are_read() {
    let text = "x-samestep:
  checker: set
  clients: [b, a, b]
  jobs: [c]
  known: [is lost]
  faults: {preset: none, spare: [a], without: [pause], power_cuts: 2}
  duration: 1h
  date: 2031-07-24
  disk: posix
  ready: setup_complete
  timeout: 1s
  images: {'a:1': a.tar}
  share: [sub]
  crash_templates: true
";
    let file = file(&(text.to_owned() + &with_keys("") + "  c: {image: i, profiles: [p]}")).unwrap();
    assert_eq!(file.services.len(), 3);
    let pause = FaultKind { name: "pause", families: &[FaultFamily::Pause] };
    let expected = Settings {
        clients: Some(vec!["b".into(), "a".into()]),
        jobs: vec!["c".into()],
        known: vec!["is lost".into()],
        faults: Faults {
            with: Vec::new(),
            requested: Vec::new(),
            preset: Preset::None,
            spare: vec!["a".into()],
            without: vec![pause],
            power_cuts: Some(2),
            survives: 0,
        },
        duration: Some(Duration::from_secs(3600)),
        short_runs: None,
        date: samestep_sim::command::Date::parse("2031-07-24"),
        disk: Disk::Posix,
        ready: Some(Ready::SetupComplete),
        timeout: Some(Duration::from_secs(1)),
        checker: Some(("set".into(), crate::file::Checkers::Whole("set".parse().unwrap()))),
        images: [("a:1".into(), file.directory.join("a.tar"))].into(),
        share: vec![file.directory.join("sub")],
        crash_templates: true,
    };
    assert_eq!(file.settings, expected);
}

#[test]
fn the_first_include_wins_and_a_service_can_extend_it() {
    let files = [
        (
            "c.yaml",
            "include: [one.yml, two.yml]\nservices: {a: {extends: b}, c: {image: c, profiles: [debug]}}",
        ),
        ("one.yml", "services: {b: {image: one}}"),
        ("two.yml", "services: {b: {image: two}}"),
    ];
    let file = load(&files, &[("COMPOSE_PROFILES", "debgu")]).unwrap();
    assert_eq!(file.services[0].image.as_deref(), Some("one"));
    assert!(file.warnings[0].contains("no service has the profile `debgu`"), "{:?}", file.warnings);
}

#[test]
fn the_default_files_have_the_order_of_docker_compose() {
    let directory = tempfile::tempdir().unwrap();
    let paths = |end| {
        ["docker-compose", "compose.override"].map(|stem| directory.path().join(format!("{stem}.{end}")))
    };
    for path in [paths("yml"), paths("yaml")].concat() {
        std::fs::write(path, "").unwrap();
    }
    let selection = super::Selection { files: vec![directory.path().to_owned()], ..Default::default() };
    assert_eq!(selection.complete_with(&[].into()).unwrap().files, paths("yml"));
}
