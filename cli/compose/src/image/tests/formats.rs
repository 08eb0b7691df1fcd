//! Archives, indexes, configurations and digests.

use std::time::Duration;

use super::*;
use crate::file::Healthcheck;

fn image_with(fixture: &Fixture, entries: &str, tag: &str) -> Value {
    let layers = [layer(entries)];
    let mut descriptor = fixture.manifest(&config(&layers), &layers);
    descriptor["annotations"] = json!({ "org.opencontainers.image.ref.name": tag });
    descriptor
}

#[test]
fn every_form_gives_the_same_root() {
    let fixture = Fixture::new(&[layer("a=1")]);
    let mut builder = tar::Builder::new(Vec::new());
    builder.append_dir_all(".", fixture.path("x.oci")).unwrap();
    fixture.write("oci.tar", builder.into_inner().unwrap());
    fixture.write("old.tar", docker_archive("a=1"));
    fixture.write("old.tgz", gzip(&docker_archive("a=1")));
    for name in [
        "oci:x.oci",
        "oci-archive:oci.tar",
        "./oci.tar",
        "old.tgz",
        "docker-archive:old.tar:app",
        "docker-archive:old.tar:@0",
    ] {
        assert_eq!(list(&fixture.load(name)), "a=1", "{name}");
        assert!(fixture.progress("x.oci").is_empty());
        fs::remove_dir_all(fixture.path("cache")).unwrap();
    }
}

#[test]
fn compressed_layers_can_have_several_frames() {
    let layers = [layer("a=1 b=2")];
    let (first, second) = layers[0].split_at(700);
    let zstd = |bytes| ruzstd::encoding::compress_to_vec(bytes, ruzstd::encoding::CompressionLevel::Fastest);
    let skippable = vec![0x50, 0x2a, 0x4d, 0x18, 1, 0, 0, 0, 9];
    for frames in
        [vec![gzip(first), gzip(second)], vec![skippable.clone(), zstd(first), zstd(second), skippable]]
    {
        let fixture = Fixture::new(&[]);
        fixture.index(&[fixture.manifest(&config(&layers), &[frames.concat()])]);
        assert_eq!(list(&fixture.load("x.oci")), "a=1 b=2");
    }
}

#[test]
fn the_name_selects_among_tags() {
    let fixture = Fixture::new(&[]);
    let named = |name| Request { archive: Some(Path::new("x.oci")), ..fixture.request(name) };
    fixture.index(&[image_with(&fixture, "a", "v1"), image_with(&fixture, "b", "localhost/app:latest")]);
    for (request, expected) in
        [(fixture.request("oci:x.oci:v1"), "a"), (named("app:v1"), "a"), (named("app"), "b")]
    {
        assert_eq!(list(&load(&request, &mut |_| {}).unwrap()), expected);
    }
    refuses(&named("other"), "[v1, localhost/app:latest]");
    fixture.refuses("x.oci", "does not select one image");

    fixture.index(&[image_with(&fixture, "a", "v1"), image_with(&fixture, "a", "v2")]);
    load(&named("other"), &mut |_| {}).unwrap();
    fixture.refuses("oci:x.oci:v3", "[v1, v2]");
}

#[test]
fn no_image_runs_in_place_of_another() {
    // Each row has the only tag of the archive of `orders:1`, the archive of `shipping:1`, and the refusal.
    for (tag, other, refusal) in [
        ("shipping:1", "x.oci", Some("has only shipping:1, and is also the archive of shipping:1")),
        ("app:2", "./x.oci", Some("is also the archive of shipping:1")),
        ("1", "x.oci", Some("is also the archive of shipping:1")),
        ("docker.io/library/shipping:1", "y.oci", Some("has only docker.io/library/shipping:1: save")),
        ("orders:1", "x.oci", None),
        ("app:2", "y.oci", None),
    ] {
        let fixture = Fixture::new(&[]);
        fixture.index(&[image_with(&fixture, "a", tag)]);
        let archives =
            [("orders:1", "x.oci"), ("shipping:1", other)].map(|(name, path)| (name.to_owned(), path.into()));
        let request = Request {
            archive: Some(Path::new("x.oci")),
            archives: &archives.into(),
            ..fixture.request("orders:1")
        };
        match refusal {
            Some(text) => refuses(&request, text),
            None => assert_eq!(list(&load(&request, &mut |_| {}).unwrap()), "a"),
        }
    }
}

#[test]
fn nested_indexes_lead_to_amd64() {
    let fixture = Fixture::new(&[]);
    let absent = |platform: Value| json!({ "digest": digest("absent"), "platform": platform });
    let arm = absent(json!({ "os": "linux", "architecture": "arm64" }));
    let v3 = absent(json!({ "os": "linux", "architecture": "amd64", "variant": "v3" }));
    fixture
        .index(&[fixture.blob(json!({ "manifests": [arm, v3, image_with(&fixture, "a", "")] }).to_string())]);
    assert_eq!(list(&fixture.load("x.oci")), "a");

    fixture.index(&[arm, fixture.manifest(&json!({ "os": "windows", "architecture": "amd64" }), &[])]);
    fixture.refuses("x.oci", "it is for linux/arm64, windows/amd64");
}

#[test]
fn entries_that_are_no_images_are_skipped() {
    let fixture = Fixture::new(&[]);
    let mut text = fixture.blob("no JSON");
    text["mediaType"] = "text/plain".into();
    let mut empty = fixture.blob("{}");
    let untyped =
        fixture.blob(json!({ "artifactType": "application/x-signature", "config": empty }).to_string());
    empty["mediaType"] = "application/vnd.oci.empty.v1+json".into();
    let absent = json!({ "digest": digest("absent") });
    let entries =
        [text, untyped, fixture.blob(json!({ "config": empty }).to_string()), image_with(&fixture, "a", "")];
    fixture.index(&entries);
    assert_eq!(list(&fixture.load("x.oci")), "a");

    let nested = [&[absent][..], &entries].concat();
    fixture.index(&[fixture.blob(json!({ "manifests": nested }).to_string())]);
    assert_eq!(list(&fixture.load("x.oci")), "a");
}

#[test]
fn the_configuration_is_read() {
    let fixture = Fixture::new(&[]);
    let mut config = config(&[]);
    config["config"] = json!({
        "User": "", "Env": ["A=1", "A=b=c"], "Entrypoint": null, "Cmd": ["run"], "WorkingDir": "srv",
        "Volumes": { "/data/": {}, "data": {} }, "StopSignal": "SIGINT", "Shell": ["bash", "-c"],
        "Healthcheck": { "Test": ["CMD-SHELL", "true"], "Interval": 2_000_000_000, "Timeout": 0, "Retries": 5 },
    });
    fixture.index(&[fixture.manifest(&config, &[])]);
    let image = fixture.load("x.oci");
    assert_eq!(image.user, None);
    assert_eq!(image.environment, [("A".to_owned(), "b=c".to_owned())]);
    assert!(image.entrypoint.is_empty());
    assert_eq!(image.command, ["run"]);
    assert_eq!(image.working_dir, Some("/srv".into()));
    assert_eq!(image.volumes, [Path::new("/data")]);
    assert_eq!(image.stop_signal.as_deref(), Some("SIGINT"));
    let test = Some(["bash", "-c", "true"].map(String::from).to_vec());
    let interval = Some(Duration::from_secs(2));
    assert_eq!(image.healthcheck, Healthcheck { test, interval, retries: Some(5), ..Healthcheck::default() });
}

#[test]
fn digests_are_verified() {
    let layers = [layer("a=1")];
    let config = config(&layers);
    for (original, changed) in
        [(layers[0].clone(), gzip(&layers[0])), (config.to_string().into(), format!("{config} ").into())]
    {
        let fixture = Fixture::new(&layers);
        fixture.write(&blob_path(original), changed);
        fixture.refuses("x.oci", "the image is corrupt");
    }
    let fixture = Fixture::new(&[]);
    fixture.index(&[fixture.manifest(&config, &[layer("a=2")])]);
    fixture.refuses("x.oci", "the image is corrupt");
    fixture.index(&[fixture.manifest(&config, &[])]);
    fixture.refuses("x.oci", "number of layers");
}

#[test]
fn a_layout_cannot_name_files_outside_it() {
    let fixture = Fixture::new(&[layer("a")]);
    let blob = fixture.path(&blob_path(layer("a")));
    fs::rename(&blob, fixture.path("outside")).unwrap();
    std::os::unix::fs::symlink(fixture.path("outside"), blob).unwrap();
    fixture.refuses("x.oci", "leads out of the image");
    fixture.index(&[json!({ "digest": "sha256:../../../outside" })]);
    fixture.refuses("x.oci", "expected a SHA-256 digest");
    fixture.write("x.oci/manifest.json", r#"[{"Config": "../outside"}]"#);
    fixture.refuses("x.oci", "leads out of the image");
}

#[test]
fn other_files_are_refused() {
    let fixture = Fixture::new(&[]);
    fixture.refuses("x.tar", "does not exist; make it with `docker save --output");
    for (bytes, expected) in [
        (b"text".to_vec(), "no tar archive"),
        (b"\xfd7zXZ\0".to_vec(), "only gzip and zstd"),
        (layer("bin/sh"), "not `docker export`"),
        (docker_archive("a")[..600].to_vec(), "the archive is truncated"),
    ] {
        fixture.write("x.tar", bytes);
        fixture.refuses("x.tar", expected);
    }
}
