//! Sends the checks of an executable on a node to its simulator.
//!
//! The executable can have another version of this crate than the test, so the messages may only gain optional fields.

use std::borrow::Cow;
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::sync::OnceLock;

use serde::{Deserialize, Serialize};

use crate::assertions::forward::Evaluation;
use crate::assertions::site::{Site, SiteKind, sites};
use crate::world::registry;

/// The file through which an executable reaches the simulator.
pub(super) struct Link(File);

#[derive(Serialize, Deserialize)]
pub(super) struct Message {
    pub(super) kind: Cow<'static, str>,
    pub(super) name: Cow<'static, str>,
    pub(super) file: Cow<'static, str>,
    pub(super) line: u32,
    /// `None` in an entry of the catalog.
    pub(super) evaluation: Option<Evaluation>,
}

impl Link {
    /// `None` unless this process is an executable on a node. A world within such a process keeps its own checks.
    #[inline]
    pub(super) fn get() -> Option<&'static Self> {
        static LINK: OnceLock<Option<Link>> = OnceLock::new();
        if cfg!(any(miri, not(target_os = "linux"))) || registry::current().is_some() {
            return None;
        }
        LINK.get_or_init(Self::open).as_ref()
    }

    pub(super) fn send_check(&self, site: &Site, evaluation: Option<Evaluation>) {
        let [kind, name, file] = [site.kind().name(), site.name(), site.file()].map(Cow::from);
        self.send(CHECK, &Message { kind, name, file, line: site.line(), evaluation });
    }

    pub(super) fn send_mark(&self, name: &str) {
        self.send(PROGRESS, &name);
    }

    /// The path is fixed, so a child with an empty environment finds it too.
    fn open() -> Option<Self> {
        // A node would note a failed open(2) in the error of its program.
        let path = Some(Path::new("/dev/samestep/sdk.jsonl")).filter(|path| path.exists())?;
        let link = Self(File::options().append(true).open(path).ok()?);
        for site in sites().iter().filter(|site| KINDS.contains(&site.kind())) {
            link.send_check(site, None);
        }
        Some(link)
    }

    fn send(&self, key: &str, value: &impl Serialize) {
        let value = serde_json::to_string(value).expect("a check must convert to JSON");
        let line = format!("{{\"{key}\":{value}}}\n");
        (&self.0)
            .write_all(line.as_bytes())
            .expect("the program must not close the descriptor of its checks");
    }
}

pub(super) const CHECK: &str = "samestep_check";
pub(super) const PROGRESS: &str = "samestep_progress";
pub(super) const KINDS: [SiteKind; 7] = [
    SiteKind::Always,
    SiteKind::AlwaysOrUnreachable,
    SiteKind::Sometimes,
    SiteKind::Reachable,
    SiteKind::Unreachable,
    SiteKind::SometimesAll,
    SiteKind::SometimesEach,
];
