//! Properties of a machine that decide which factors can vary on it.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The things that a machine can vary from run to run, besides those that always vary. Part of the record of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Capabilities {
    /// Number of CPUs that workers may use.
    pub(crate) cpu_count: usize,
    /// Locales of native runs that are not installed. Without a stand-in, runs use `C` instead.
    #[serde(default)]
    pub(crate) missing_locales: Vec<String>,
    /// Locales that have a stand-in: their name with the data of `C.UTF-8`. `None` if the machine cannot have any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) locale_stand_ins: Option<Vec<String>>,
    /// Whether the allocator can fill memory with a given byte.
    #[serde(default = "yes")]
    pub(crate) fills_heap: bool,
    /// A directory on another file system than that of temporary files. It may list directories in another order.
    #[serde(default, serialize_with = "crate::as_text::optional_path")]
    pub(crate) other_file_system: Option<PathBuf>,
    /// Whether the iterations follow the covering array. In the shard reports of 0.3.0 and earlier, each condition has a
    /// cycle of its own.
    #[serde(default)]
    pub(crate) is_pairwise: bool,
}

/// A value of `LC_ALL`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Locale {
    Installed(&'static str),
    StandIn(String),
}

impl Locale {
    pub(crate) const C: Self = Self::Installed("C");
}

impl Capabilities {
    /// A machine that varies everything except the file system.
    pub(crate) fn new(cpu_count: usize) -> Self {
        Self {
            cpu_count,
            missing_locales: Vec::new(),
            locale_stand_ins: None,
            fills_heap: true,
            other_file_system: None,
            is_pairwise: true,
        }
    }

    /// The closest that this machine has to the locale `name`.
    pub(crate) fn locale(&self, name: &'static str) -> Locale {
        if self.locale_stand_ins.iter().flatten().any(|missing| missing == name) {
            // The rare spelling hides the stand-in from a command that selects the missing locale itself. That command
            // would otherwise find it in some runs only.
            Locale::StandIn(name.replace("UTF-8", "Utf-8"))
        } else if self.missing_locales.iter().any(|missing| missing == name) {
            Locale::C
        } else {
            Locale::Installed(name)
        }
    }

    /// The things that do not vary on this machine, with the reason or the remedy, one per line.
    pub(crate) fn not_varied(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if !self.missing_locales.is_empty() {
            let missing = self.missing_locales.join(", ");
            let effect = match self.locale_stand_ins {
                Some(_) => "the C library sorts and formats as in C.UTF-8",
                None => "runs use C instead",
            };
            lines.push(format!("locale: {missing} not installed, so {effect}"));
        }
        if !self.fills_heap {
            lines.push("heap fill: only the allocators of glibc and macOS support it".to_owned());
        }
        if self.cpu_count < 2 {
            lines.push("CPUs: this machine has only one".to_owned());
        }
        if self.other_file_system.is_none() {
            lines.push(format!(
                "file system: only one is used; set {OTHER_FILE_SYSTEM_KEY} to a directory on another"
            ));
        }
        lines
    }
}

fn yes() -> bool {
    true
}

/// The variable that sets the directory on another file system. If it is empty, there is none.
pub(crate) const OTHER_FILE_SYSTEM_KEY: &str = "SAMESTEP_OTHER_TMPDIR";
