//! A shell runs the advice for missing images. Its functions imitate the tools, and write names instead of images.

use std::process::Command;

use super::engines::mock;
use super::*;
use crate::image::{Advice, find};

/// The name, whether the image is built, and its archive in the settings.
type Wanted = (&'static str, bool, Option<&'static str>);

const IMAGES: [Wanted; 6] = [
    ("shop-orders", true, None),
    ("redis:7", false, None),
    ("example.org:5000/mirror/redis:8@sha256:00", false, None),
    ("shop-billing", true, Some("redis-2.tar")),
    ("db:1", false, Some("it's all.tar")),
    ("db:2", false, Some("it's all.tar")),
];

const TOOLS: &str = r#"
docker() {
    case $1 in
        compose) echo shop-orders shop-billing >>stored;;
        pull) echo "$4" >>stored;;
        save) archive=$3; shift 3; case $* in *shop-*) test -e stored || return;; esac; echo "$@" >"$archive";;
    esac
}
skopeo() { test ! -e "${3#docker-archive:}" && echo "${2#docker://}" >"${3#docker-archive:}"; }
"#;

/// Runs the command of the advice, and returns the archives of its settings.
fn follow_advice(fixture: &Fixture, images: &[Wanted]) -> BTreeMap<String, String> {
    let mut advice = Advice::default();
    for &(name, has_build, archive) in images.iter().chain(images) {
        let request = Request { has_build, archive: archive.map(Path::new), ..fixture.request(name) };
        advice.add(&find(&request).unwrap_err());
    }
    let named: Vec<_> = images.iter().filter_map(|(.., archive)| Some(fixture.path((*archive)?))).collect();
    let text = advice.text(fixture.directory.path(), named.iter()).unwrap();
    let mut indented = text.lines().filter(|line| line.starts_with("  "));
    let script = format!("{TOOLS}{}", indented.next().unwrap());
    let status = Command::new("sh").args(["-c", &script]).current_dir(fixture.directory.path()).status();
    assert!(status.unwrap().success(), "{text}");
    let setting = |line: &str| {
        let (name, archive) = line.trim().split_once(": ").unwrap();
        (serde_json::from_str(name).unwrap(), archive.to_owned())
    };
    indented.skip(1).map(setting).collect()
}

#[test]
fn the_advice_makes_each_set_of_missing_images() {
    for set in 1..1 << IMAGES.len() {
        let images: Vec<_> = (0..IMAGES.len()).filter(|at| set >> at & 1 == 1).map(|at| IMAGES[at]).collect();
        let mut fixture = Fixture::new(&[]);
        let has_engine = set % 3 == 0;
        if has_engine {
            mock(&mut fixture, "docker", "exit 1", "exit 1");
        }
        fixture.write("redis.tar", "another image");
        let settings = follow_advice(&fixture, &images);
        let read = |file: &str| fs::read_to_string(fixture.path(file)).unwrap();
        for (name, _, archive) in images {
            let store = archive.unwrap_or_else(|| if has_engine { "stored" } else { &settings[name] });
            let expected = if has_engine { name.to_owned() } else { name.replace(":8@", "@") };
            assert!(read(store).split_whitespace().any(|found| found == expected), "set {set}: {name}");
        }
        assert_eq!(read("redis.tar"), "another image");
    }
}
