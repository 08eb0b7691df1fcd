//! The sites of executables. Reports refer to them like to those of the test binary, so they are never freed.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use xxhash_rust::xxh3::xxh3_64;

use super::json::{brief, shortened};
use crate::assertions::current;
use crate::assertions::{Site, SiteKind};

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) id: u64,
    pub(super) kind: SiteKind,
    pub(super) name: String,
    pub(super) file: String,
    pub(super) line: u32,
    pub(super) is_of_dependency: bool,
}

/// Adds a check to the catalog of the run. Sites with the same `id` and kind are one check.
pub(super) fn declare(
    id: &str,
    kind: SiteKind,
    name: &str,
    (file, line): (&str, u32),
    is_of_dependency: bool,
) -> Result<&'static Site, String> {
    let site = intern(Key {
        id: xxh3_64(id.as_bytes()),
        kind,
        name: shortened(name),
        file: brief(file),
        line,
        is_of_dependency,
    });
    let count = current::with(|checks| {
        checks.tally(site);
        checks.external_count()
    });
    if count > CHECKS_MAX {
        return Err(format!(
            "a run can have {CHECKS_MAX} checks; move values from their names to their details"
        ));
    }
    Ok(site)
}

pub(super) fn intern(key: Key) -> &'static Site {
    static SITES: Mutex<BTreeMap<&Key, &Site>> = Mutex::new(BTreeMap::new());
    let mut sites = SITES.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(site) = sites.get(&key) {
        return site;
    }
    let key: &Key = Box::leak(Box::new(key));
    let site = Site::of_executable(key.id, key.kind, &key.name, (&key.file, key.line), key.is_of_dependency);
    sites.entry(key).or_insert(Box::leak(Box::new(site)))
}

const CHECKS_MAX: usize = 100_000;
