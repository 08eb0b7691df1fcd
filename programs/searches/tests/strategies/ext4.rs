//! The disk model of ext4, beside the default one. `programs/ext4` compares it with real power cuts.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use samestep_provider_traits::{Attributes, File, NewEntry, OpenOptions, StorageProvider};
use samestep_sim::{Chaos, Down, SimContext, StorageConfiguration, Test};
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
        ("store a x, sync, write c y, rename c a", &["a=\0", "a=x", "a=y"], &["a="]),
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
    let cases: [(&str, &[&str]); 14] = [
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
        ("store a x, sync, rewrite a y, create b", &["a=", "a=\0", "a=\0 b=", "a=x", "a=y", "a=y b="]),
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
                    // A truncation fills the rest of its page with zeros, which can outlast it.
                    let matches = |state: &String| {
                        state.len() == found.len()
                            && state
                                .bytes()
                                .zip(found.bytes())
                                .all(|(was, is)| was == is || is == 0 && was.is_ascii_digit())
                    };
                    assert!(allowed.borrow().iter().any(matches), "{found:?} after {steps:?}");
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

#[test]
fn the_report_says_whether_a_failure_needs_a_torn_page() {
    let text = |is_bad: fn(&[u8]) -> bool| {
        let report = search(256).stop_at_first_failure().report(|test| {
            let _server = test.node("server", 1, move |node| async move {
                if let Some(page) = read(&node, "a").await? {
                    return if is_bad(&page) { Err("the page is bad".into()) } else { Ok(()) };
                }
                store(&node, "a", &[1; 4096]).await?;
                let file = node.storage().open("a".as_ref(), OpenOptions::read_write()).await?;
                Ok(file.write_all_at(vec![2; 4096], 0).await.0?)
            });
            crash_at(test, 1);
            test.ext4_disks();
        });
        assert!(!report.is_ok());
        report.text().to_owned()
    };
    let torn = text(|page| page.contains(&1) && page.contains(&2));
    for part in [
        "the crash tears 1 page of a",
        "whole pages:    not found in 48 similar runs. This run needs a torn page",
    ] {
        assert!(torn.contains(part), "{torn}");
    }
    assert!(!text(|page| page.contains(&1)).contains("needs a torn page"));
}

#[test]
fn a_short_write_ends_with_a_page() {
    search(1).run(|test| {
        test.client("writer", |node| async move {
            let (file, mut ends) = (create(&node, "log").await?, BTreeSet::new());
            for _ in 0..100 {
                ends.insert(100 + file.write_at(vec![1; 9000], 100).await.0?);
            }
            assert_eq!(Vec::from_iter(ends), [4096, 8192, 9100]);
            Ok(())
        });
        let mut storage = StorageConfiguration::default();
        storage.rates.short_writes_per_second = 1e6;
        test.chaos(Chaos::none().storage(storage));
        test.ext4_disks();
    });
}

/// A log that confirms such a write loses it, although both records are in one page.
#[test]
fn a_sync_does_not_cover_a_write_that_began_after_it() {
    let states = Arc::new(Mutex::new(BTreeSet::new()));
    search(64).check_every(0).run(|test| {
        let states = Arc::clone(&states);
        let _server = test.node("server", 1, move |node| {
            let states = Arc::clone(&states);
            async move {
                if node.boot() > 0 {
                    return Ok(state(&node, &["a"])
                        .await
                        .map(|state| _ = states.lock().unwrap().insert(state))?);
                }
                let file = create(&node, "a").await?;
                file.write_all_at(b"x".to_vec(), 0).await.0?;
                let mut sync = pin!(file.sync_data());
                assert!(poll_fn(|cx| Poll::Ready(sync.as_mut().poll(cx).is_pending())).await);
                file.write_all_at(b"y".to_vec(), 1).await.0?;
                Ok(sync.await?)
            }
        });
        crash_at(test, 1);
        test.ext4_disks();
    });
    assert_eq!(Vec::from_iter(states.lock().unwrap().clone()), ["a=x", "a=x\0", "a=xy"]);
}

#[test]
fn each_byte_after_a_crash_is_one_that_the_file_had_since_its_last_sync() {
    const NAMES: [&str; 2] = ["a", "b"];
    search(size(300, 20_000)).check_every(0).run(|test| {
        let steps: Rc<[[u64; 4]]> =
            (0..16).map(|_| [2, 8, 14_000, 6000].map(|bound| test.pick(bound))).collect();
        let versions = Rc::new(RefCell::new([vec![Vec::new()], vec![Vec::new()]]));
        let _server = test.node("server", 1, move |node| {
            let (steps, versions) = (Rc::clone(&steps), Rc::clone(&versions));
            async move {
                for (index, name) in NAMES.iter().enumerate().filter(|_| node.boot() > 0) {
                    let found = read(&node, name).await?.unwrap_or_default();
                    assert_made_of(&found, &versions.borrow()[index]);
                }
                for (letter, &[index, kind, offset, length]) in
                    (1..).zip(steps.iter()).filter(|_| node.boot() == 0)
                {
                    let index = usize::try_from(index)?;
                    let file = node
                        .storage()
                        .open(NAMES[index].as_ref(), OpenOptions::read_write().create())
                        .await?;
                    let bytes = vec![letter; usize::try_from(length)?];
                    match kind {
                        0 | 1 => file.write_all_at(bytes, offset).await.0?,
                        2 | 3 => file.write_all_at(bytes, file.metadata().await?.len).await.0?,
                        4 => file.set_len(offset).await?,
                        5 => node.sleep(Duration::from_millis(length * 7)).await,
                        6 => file.sync_data().await?,
                        _ => file.sync_all().await?,
                    }
                    let now = read(&node, NAMES[index]).await?.unwrap();
                    let versions = &mut versions.borrow_mut()[index];
                    versions.retain(|_| kind < 6);
                    versions.push(now);
                }
                node.state().publish("is done", true);
                Ok(())
            }
        });
        let state = test.state();
        test.inject("crash", |faults| async move {
            while state.get::<bool>("is done").is_none() {
                faults.sleep(Duration::from_secs(1)).await;
            }
            faults.reboot("server", Down::Crash, Duration::ZERO).await;
            Ok(())
        });
        test.client("user", |node| async move {
            node.sleep(Duration::from_secs(700)).await;
            Ok(())
        });
        test.chaos(Chaos::none().for_secs(700));
        test.ext4_disks();
    });
}

fn assert_made_of(found: &[u8], versions: &[Vec<u8>]) {
    let lengths = || versions.iter().map(Vec::len);
    assert!((lengths().min()..=lengths().max()).contains(&Some(found.len())), "{} bytes", found.len());
    for (offset, byte) in found.iter().enumerate() {
        assert!(
            versions.iter().any(|bytes| bytes.get(offset).unwrap_or(&0) == byte),
            "byte {offset} is {byte}"
        );
    }
}
