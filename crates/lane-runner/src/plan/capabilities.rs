//! Properties of a machine that decide which factors can vary on it.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The things that a machine can vary from run to run, besides those that always vary. Part of the record of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Capabilities {
    /// Number of CPUs that workers may use.
    pub(crate) cpu_count: usize,
    /// Locales that are not installed. Runs use `C` instead.
    #[serde(default)]
    pub(crate) missing_locales: Vec<String>,
    /// Whether the allocator can fill memory with a given byte.
    #[serde(default = "yes")]
    pub(crate) fills_heap: bool,
    /// A directory on another file system than that of temporary files. It may list directories in another order.
    #[serde(default, serialize_with = "crate::as_text::optional_path")]
    pub(crate) other_file_system: Option<PathBuf>,
}

impl Capabilities {
    /// A machine that varies everything except the file system.
    pub(crate) fn new(cpu_count: usize) -> Self {
        Self { cpu_count, missing_locales: Vec::new(), fills_heap: true, other_file_system: None }
    }

    /// The things that do not vary on this machine, with the reason or the remedy, one per line.
    pub(crate) fn not_varied(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if !self.missing_locales.is_empty() {
            let missing = self.missing_locales.join(", ");
            lines.push(format!("locale: {missing} not installed, so runs use C instead"));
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
