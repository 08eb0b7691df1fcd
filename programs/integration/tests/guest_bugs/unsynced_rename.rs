//! A service replaces its settings with a rename, but does not sync the directory.

use std::fs::{self, File};
use std::io::{self, Write};

use samestep_sim::{Chaos, Test};

use crate::requests::{ask_until_answered, serve};
use crate::{is_found, is_sound};

fn settings<const SYNCS_DIR: bool>() -> io::Result<()> {
    serve(|request| match request {
        ["set", value] => {
            let mut file = File::create("settings.new")?;
            file.write_all(value.as_bytes())?;
            file.sync_all()?;
            fs::rename("settings.new", "settings")?;
            if SYNCS_DIR {
                File::open(".")?.sync_all()?;
            }
            Ok("done".to_owned())
        }
        _ => Ok(fs::read_to_string("settings").unwrap_or_default()),
    })
}

fn administrator() {
    for version in 1..5 {
        ask_until_answered("settings:80", &format!("set version-{version}"));
        std::thread::sleep(std::time::Duration::from_secs(1));
        let found = ask_until_answered("settings:80", "get");
        assert_eq!(found, format!("version-{version}"), "the settings went back");
    }
}

fn define<const SYNCS_DIR: bool>(test: &mut Test) {
    let _settings =
        test.node("settings", 1, |context| samestep_guest::run(context.providers(), settings::<SYNCS_DIR>));
    test.client("administrator", |context| samestep_guest::run(context.providers(), administrator));
    test.chaos(Chaos::swarm().for_secs(10));
}

#[test]
fn a_rename_without_a_sync_of_the_dir_is_found() {
    is_found("the settings went back", define::<false>);
}

#[test]
fn a_rename_that_is_synced_is_sound() {
    is_sound(define::<true>);
}
