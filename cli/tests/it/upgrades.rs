//! `x-samestep.upgrade`.

use std::fs;
use std::path::Path;
use std::process::Command;

use samestep_test_support::{Capability, Missing, require, size};
use serde_json::{Value, json};

use crate::project::Project;

/// Three servers publish their versions, and then run `check`. It has the version in `$1`.
fn cluster(check: &str, settings: &str) -> Result<Project, Missing> {
    let project = Project::new(&format!(
        "
services:
  db: {{command: /server 0, scale: 3, init: true, volumes: [./server:/server:ro, /data, peers:/peers]}}
  c: {{command: sh -c 'sleep $$SAMESTEP_FAULT_SECONDS'}}
volumes: {{peers: }}
x-samestep:
  clients: [c]
  duration: 30s
  short_runs: false
  upgrade: {{db: [/server 1, /server 2, [/server, '3']]}}
  {settings}
"
    ))?;
    let functions = r"stop() { echo $* >&2; exit 1; }
        count() { count=0; for file in /peers/*.$1; do test ! -e $file || count=$((count + 1)); done; }";
    project.script("server", &format!("{functions}\n: >/peers/$HOSTNAME.$1\n{check}\nexec sleep infinity"));
    Ok(project)
}

#[test]
fn a_bug_of_mixed_versions_shrinks_to_one_upgrade() {
    let project = require!(cluster("count 2; test $1$count != 21 || stop my peers lack a field", ""));
    project.expect("up", 0, "");
    let report = project.expect("test --fail-fast", 1, "my peers lack a field");
    assert_eq!(report.matches("is upgraded to /server 2").count(), 1, "{report}");
    let (story, _) = report.split_once("failure at").unwrap();
    assert!(!story.contains("power") && !story.contains("partition"), "{report}");
    project.expect("replay sim-failures/1 --export out", 0, "");
    let overrides =
        ["override", "db-2", "db-3"].map(|name| project.read(&format!("out/compose.{name}.yaml")));
    let count =
        |version| overrides.concat().matches(&format!(r#"command: ["/server", "{version}"]"#)).count();
    assert_eq!([1, 2].map(count), [2, 1], "{overrides:?}");
}

#[test]
fn an_upgrade_reaches_all_servers_before_any_gets_a_further_version() {
    let check = "count 2; test $1 != 3 || test $count = 3 || stop a version is skipped
        count 3; test $count != 3 || stop all have the last version";
    let project = require!(cluster(check, "faults: none"));
    let report = project.expect("test --runs 8", 1, "cause 1 of 1");
    assert!(report.contains("the last version") && report.matches("is upgraded to").count() == 6, "{report}");
}

#[test]
fn only_a_server_that_may_restart_can_be_upgraded() {
    require!(cluster(":", "faults: {spare: [db]}")).expect("test", 2, "an upgrade restarts it");
    require!(cluster(":", "jobs: [db]")).expect("test", 2, "it is no server");
}

#[test]
fn a_pass_names_the_versions_that_no_run_had() {
    let project = require!(cluster(":", "faults: none"));
    project.write(
        "compose.yaml",
        &project.read("compose.yaml").replace("sleep $$SAMESTEP_FAULT_SECONDS", ":").replace("30s", "1s"),
    );
    project.expect("test --runs 1", 3, "the upgrade to /server 3, which no run had");
}

/// Makes the image `new.oci` from the one at `old`, with one more layer, another user and the volume `/late`.
fn make_new_image(project: &Project, old: &Path) {
    let run = |script: &str| {
        let output = Command::new("sh")
            .args(["-ec", script, "sh"])
            .arg(old)
            .current_dir(project.path(""))
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let add = |file: &str| {
        let hash = run(&format!("sha256sum {file}"))[..64].to_owned();
        fs::rename(project.path(file), project.path(format!("new.oci/blobs/sha256/{hash}"))).unwrap();
        json!({ "digest": format!("sha256:{hash}") })
    };
    let add_json = |value: &Value| {
        project.write("blob", &value.to_string());
        add("blob")
    };
    let read = |path: &str| serde_json::from_str::<Value>(&project.read(&format!("new.oci/{path}"))).unwrap();
    let blob =
        |entry: &Value| read(&format!("blobs/{}", entry["digest"].as_str().unwrap().replace(':', "/")));
    run(
        "cp -r $1 new.oci; mkdir -p layer/empty layer/used layer/late; cd layer; touch empty/v2 used/v2 late/v2; tar cf ../tar *",
    );
    let (layer, mut manifest) = (add("tar"), blob(&read("index.json")["manifests"][0]));
    let mut config = blob(&manifest["config"]);
    config["rootfs"]["diff_ids"].as_array_mut().unwrap().push(layer["digest"].clone());
    config["config"]["User"] = json!("app");
    config["config"]["Volumes"] = json!({ "/late": {} });
    manifest["layers"].as_array_mut().unwrap().push(layer);
    manifest["config"] = add_json(&config);
    project.write("new.oci/index.json", &json!({ "manifests": [add_json(&manifest)] }).to_string());
}

/// In the old image, `/opt/replaced` has the file `new`.
#[test]
fn a_new_image_keeps_the_volumes_and_drops_all_other_changes() {
    let old = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/images/busybox.oci");
    require!(old.exists().then_some(()).ok_or_else(|| Capability::Server.missing("run `tests/make-images`")));
    let project = require!(Project::new(&format!(
        "
services:
  a: {{image: x, command: /server, init: true, volumes: [./server:/server:ro, /opt/replaced, /empty, /used]}}
  c: {{command: sleep 5}}
x-samestep: {{clients: [c], duration: 4s, faults: none, upgrade: {{a: ['{}', ./new.oci]}}}}
",
        old.display()
    )));
    make_new_image(&project, &old);
    project.script(
        "server",
        "if test -e /used/v1; then
            echo upgraded: $(find /opt/replaced /empty /used /late /tmp /bin/yes ! -type d; stat -c %u /used; wc -l </etc/group) >&2
            exit 1
        fi
        mkdir /late; touch /used/v1 /late/v1 /tmp/v1; cp /opt/replaced/new /opt/replaced/v1; echo >>/etc/group; rm /bin/yes
        exec sleep 999",
    );
    let report = project.expect("test --runs 4 --fail-fast", 1, "/empty/v2 /used/v1 /late/v2 /bin/yes 0 2");
    assert!(["/opt/replaced/new", "/opt/replaced/v1"].iter().all(|it| report.contains(it)), "{report}");
}

#[test]
fn three_members_of_etcd_are_upgraded_under_faults() {
    let servers =
        Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("benches/published-bugs/systems/target/servers");
    let [old, new] = ["3.4.23", "3.5.1"].map(|version| servers.join(format!("etcd-{version}/bin/etcd")));
    let missing = || Capability::Server.missing("run `benches/published-bugs/systems/install`");
    require!((old.exists() && new.exists()).then_some(()).ok_or_else(missing));
    let project = require!(Project::copy_of("../examples/compose-upgrade"));
    project.write(".env", &format!("OLD='{}'\nNEW='{}'", old.display(), new.display()));
    let report = project.expect(&format!("test --runs {}", size(2, 16)), 0, "PASSED");
    assert!(!report.contains("not tried: the upgrade"), "{report}");
}
