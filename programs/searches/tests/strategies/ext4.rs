//! The disk model of ext4, beside the default one.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use samestep_provider_traits::{Attributes, File, NewEntry, OpenOptions, StorageProvider};
use samestep_sim::{Down, SimContext, Test};
use samestep_test_support::size;

use super::{Outcome, create, read, search, store, sync_root};

/// Runs the `steps` at the first boot, crashes a second after them, and passes each file with its contents to `see`.
fn crash_after(test: &mut Test, steps: &'static str, see: impl Fn(String) + Clone + 'static) {
    let _server = test.node("server", 1, move |node| {
        let see = see.clone();
        async move {
            if node.boot() == 0 {
                return perform(&node, steps).await;
            }
            see(state(&node, &["a", "b"]).await?);
            Ok(())
        }
    });
    crash_at(test, if steps.contains("wait") { 6 } else { 1 });
}

fn crash_at(test: &mut Test, seconds: u64) {
    test.inject("crash", move |faults| async move {
        faults.sleep(Duration::from_secs(seconds)).await;
        faults.reboot("server", Down::Crash, Duration::ZERO).await;
        Ok(())
    });
    test.client("user", |node| async move {
        node.sleep(Duration::from_secs(7)).await;
        Ok(())
    });
}

/// The files with their contents, and a `*` after those that are executable.
async fn state(node: &SimContext, names: &[&str]) -> std::io::Result<String> {
    let mut files = Vec::new();
    for name in names {
        if let Some(bytes) = read(node, name).await? {
            let mark =
                if node.storage().metadata(name.as_ref()).await?.mode == Some(0o700) { "*" } else { "" };
            files.push(format!("{name}={}{mark}", String::from_utf8_lossy(&bytes)));
        }
    }
    Ok(files.join(" "))
}

async fn perform(node: &SimContext, steps: &str) -> Outcome {
    let open = |name: &str| node.storage().open(name.as_ref(), OpenOptions::read_write());
    for step in steps.split(", ") {
        match step.split(' ').collect::<Vec<_>>()[..] {
            ["create", name] => drop(create(node, name).await?),
            ["write", name, text] => {
                create(node, name).await?.write_all_at(text.as_bytes().to_vec(), 0).await.0?;
            }
            ["store", name, text] => store(node, name, text.as_bytes()).await?,
            ["rename", from, to] => node.storage().rename(from.as_ref(), to.as_ref()).await?,
            ["swap", a, b] => node.storage().exchange(a.as_ref(), b.as_ref()).await?,
            ["remove", name] => node.storage().remove(name.as_ref()).await?,
            ["link", original, name] => {
                let link = NewEntry::HardLink { original: original.into() };
                node.storage().create_entry(name.as_ref(), link).await?;
            }
            ["chmod", name] => {
                let mut attributes = Attributes::default();
                attributes.mode = Some(0o700);
                node.storage().set_attributes(name.as_ref(), attributes).await?;
            }
            ["resize", name, len] => open(name).await?.set_len(len.parse()?).await?,
            ["allocate", name, len] => open(name).await?.allocate(len.parse()?).await?,
            ["rewrite", name, text] => {
                let file =
                    node.storage().open(name.as_ref(), OpenOptions::read_write().create_empty()).await?;
                file.write_all_at(text.as_bytes().to_vec(), 0).await.0?;
            }
            ["fsync", name] => open(name).await?.sync_all().await?,
            ["fdatasync", name] => open(name).await?.sync_data().await?,
            ["mkdir", name] => node.storage().create_dir_all(name.as_ref()).await?,
            ["sync", name] => node.storage().sync_dir(name.as_ref()).await?,
            ["sync"] => sync_root(node).await?,
            _ => assert_eq!(step, "wait"),
        }
    }
    Ok(())
}

fn states(steps: &'static str, is_ext4: bool) -> Vec<String> {
    let states = Arc::new(Mutex::new(BTreeSet::new()));
    search(128).check_every(0).run(|test| {
        let states = Arc::clone(&states);
        crash_after(test, steps, move |state| _ = states.lock().unwrap().insert(state));
        if is_ext4 {
            test.ext4_disks();
        }
    });
    states.lock().unwrap().iter().cloned().collect()
}

#[test]
fn ext4_leaves_fewer_states_than_posix_allows() {
    let cases: [(&str, &[&str], &[&str]); 6] = [
        ("create a, create b", &["", "a=", "a= b="], &["b="]),
        ("store a x", &["a=x"], &[""]),
        ("create a, mkdir d, sync d", &["a="], &[""]),
        ("create a, wait", &["a="], &[""]),
        ("store a x, sync, write c y, rename c a", &["a=x", "a=y"], &["a=", "a=\0"]),
        // The sync of an overwrite needs no commit.
        ("store a x, sync, create b, store a y", &["a=y", "a=y b="], &[]),
    ];
    for (steps, on_ext4, only_posix) in cases {
        assert_eq!(states(steps, true), on_ext4, "{steps}");
        let others: Vec<_> =
            states(steps, false).into_iter().filter(|state| !on_ext4.contains(&&**state)).collect();
        assert!(others.iter().all(|state| only_posix.contains(&&**state)), "{steps}: {others:?}");
        assert_eq!(others.is_empty(), only_posix.is_empty(), "{steps}");
    }
}

#[test]
fn ext4_orders_lengths_and_data_with_directory_entries() {
    let cases: [(&str, &[&str]); 17] = [
        ("store a xy, sync, rename a b, resize b 1", &["a=xy", "b=x", "b=xy"]),
        ("store a xy, sync, resize a 1, rename a b", &["a=x", "a=xy", "b=x"]),
        ("store a xy, sync, resize a 1, resize a 3", &["a=x", "a=x\0\0", "a=xy"]),
        ("store a xy, sync, resize a 1, sync", &["a=x"]),
        ("store a xy, sync, resize a 1, wait", &["a=x"]),
        ("store a x, sync, create b, chmod a", &["a=x", "a=x b=", "a=x* b="]),
        // An append needs earlier metadata, and later metadata does not need the append.
        ("create a, sync, create b, write a x", &["a=", "a= b=", "a=\0 b=", "a=x b="]),
        ("create a, sync, write a x, create b", &["a=", "a= b=", "a=\0", "a=\0 b=", "a=x", "a=x b="]),
        ("create a, allocate a 1, sync, create b, write a x", &["a=\0", "a=\0 b=", "a=x b="]),
        ("create a, allocate a 1, sync, create b, store a x", &["a=x b="]),
        // An overwrite needs no metadata, but it changes the file's time.
        ("store a x, sync, create b, write a y", &["a=x", "a=x b=", "a=y", "a=y b="]),
        ("store a x, sync, create b, write a y, fsync a", &["a=y b="]),
        ("store a x, sync, create b, fsync a", &["a=x", "a=x b="]),
        ("store a x, sync, rename a b, fsync b", &["b=x"]),
        ("store a x, sync, rename a b, fdatasync b", &["a=x", "b=x"]),
        // `auto_da_alloc`.
        ("store a x, sync, rewrite a y, create b", &["a=", "a=x", "a=y", "a=y b="]),
        ("store a x, sync, create c, allocate c 1, write c y, rename c a", &["a=\0", "a=x", "a=y"]),
    ];
    for (steps, expected) in cases {
        let mut expected = expected.to_vec();
        expected.sort_unstable();
        assert_eq!(states(steps, true), expected, "{steps}");
    }
}

#[test]
fn a_crash_leaves_the_state_after_one_of_the_steps_since_the_last_commit() {
    const NAMES: [&str; 3] = ["a", "b", "c"];
    search(size(400, 20_000)).check_every(0).run(|test| {
        let steps: Rc<[String]> = (0..10)
            .map(|_| {
                let [x, y, len] = [3, 3, 6].map(|bound| usize::try_from(test.pick(bound)).unwrap());
                let (x, y) = (NAMES[x], NAMES[y]);
                match test.pick(12) {
                    0 => format!("create {x}"),
                    1 => format!("link {x} {y}"),
                    2 => format!("remove {x}"),
                    3 | 4 => format!("rename {x} {y}"),
                    5 => format!("swap {x} {y}"),
                    6 => format!("chmod {x}"),
                    7 => format!("allocate {x} {len}"),
                    8 => "sync".to_owned(),
                    _ => format!("resize {x} {len}"),
                }
            })
            .collect();
        let allowed = Rc::new(RefCell::new(Vec::new()));
        let _server = test.node("server", 1, move |node| {
            let (steps, allowed) = (Rc::clone(&steps), Rc::clone(&allowed));
            async move {
                if node.boot() > 0 {
                    let found = state(&node, &NAMES).await?;
                    assert!(allowed.borrow().contains(&found), "{found:?} after {steps:?}");
                    return Ok(());
                }
                for step in
                    ["store a 1234, store b 56", "sync"].into_iter().chain(steps.iter().map(String::as_str))
                {
                    // Many steps name a file that is missing.
                    let _result = perform(&node, step).await;
                    let state = state(&node, &NAMES).await?;
                    allowed.borrow_mut().retain(|_| step != "sync");
                    allowed.borrow_mut().push(state);
                }
                Ok(())
            }
        });
        crash_at(test, 1);
        test.ext4_disks();
    });
}

#[test]
fn the_report_shows_whether_a_failure_reproduces_on_ext4() {
    let text = |steps, is_bad: fn(&str) -> bool| {
        let check = search(64).stop_at_first_failure();
        check.report(|test| crash_after(test, steps, move |state| assert!(!is_bad(&state)))).text().to_owned()
    };
    let unsynced_entry = text("store a x", |state| state != "a=x");
    assert!(unsynced_entry.contains("on ext4:        not found in 48 similar runs"), "{unsynced_entry}");
    let unsynced_data = text("write a x, sync", |state| state != "a=x");
    assert!(unsynced_data.contains("on ext4:        it fails too"), "{unsynced_data}");
    assert!(!text("store a x, sync", |_| true).contains("on ext4"));
}
