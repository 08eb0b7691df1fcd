//! An image's configuration. Go writes an unset field as null, zero or an empty string.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::digest::Digest;
use super::error::Cause;
use super::{Image, paths};
use crate::file::Healthcheck;

#[derive(Deserialize)]
pub(super) struct Config {
    #[serde(rename = "config")]
    process: Option<Process>,
    rootfs: RootFs,
    created: Option<serde_json::Value>,
    #[serde(skip)]
    id: String,
}

impl Config {
    pub(super) fn parse(bytes: &[u8]) -> Result<Self, Cause> {
        let parsed = serde_json::from_slice(bytes)
            .map_err(|error| Cause::malformed(format!("invalid configuration: {error}")))?;
        Ok(Self { id: Digest::of(bytes).as_hex()[..12].to_owned(), ..parsed })
    }

    /// The digests of the uncompressed layers, from the lowest.
    pub(super) fn layers(&self) -> &[Digest] {
        self.rootfs.diff_ids.as_deref().unwrap_or_default()
    }

    pub(super) fn to_image(&self, root: PathBuf) -> Result<Image, Cause> {
        let process = self.process.clone().unwrap_or_default();
        let non_empty = |text: Option<String>| text.filter(|text| !text.is_empty());
        let absolute =
            |path: String| paths::normalize(Path::new(&path)).map(|path| Path::new("/").join(path));
        let variables = process.env.iter().flatten().filter_map(|variable| variable.split_once('='));
        let environment: BTreeMap<_, _> =
            variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let volumes: BTreeSet<_> =
            process.volumes.unwrap_or_default().into_keys().map(absolute).collect::<Result<_, _>>()?;
        if volumes.contains(Path::new("/")) {
            return Err(Cause::malformed("the configuration makes / a volume"));
        }
        Ok(Image {
            root,
            id: self.id.clone(),
            created: self.created.as_ref().and_then(|it| it.as_str()).map(str::to_owned),
            user: non_empty(process.user),
            environment: environment.into_iter().collect(),
            entrypoint: process.entrypoint.filter(|words| *words != [""]).unwrap_or_default(),
            command: process.cmd.unwrap_or_default(),
            working_dir: non_empty(process.working_dir).map(absolute).transpose()?,
            volumes: volumes.into_iter().collect(),
            stop_signal: non_empty(process.stop_signal),
            healthcheck: process.healthcheck.unwrap_or_default().into_healthcheck(process.shell)?,
        })
    }
}

#[derive(Deserialize)]
struct RootFs {
    diff_ids: Option<Vec<Digest>>,
}

#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Process {
    user: Option<String>,
    env: Option<Vec<String>>,
    entrypoint: Option<Vec<String>>,
    cmd: Option<Vec<String>>,
    working_dir: Option<String>,
    #[expect(clippy::zero_sized_map_values, reason = "the format stores this set as an object")]
    volumes: Option<BTreeMap<String, IgnoredAny>>,
    stop_signal: Option<String>,
    shell: Option<Vec<String>>,
    healthcheck: Option<Health>,
}

/// Durations are in nanoseconds.
#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Health {
    test: Option<Vec<String>>,
    interval: Option<u64>,
    timeout: Option<u64>,
    retries: Option<u32>,
    start_period: Option<u64>,
    start_interval: Option<u64>,
}

impl Health {
    fn into_healthcheck(self, shell: Option<Vec<String>>) -> Result<Healthcheck, Cause> {
        let shell =
            shell.filter(|words| !words.is_empty()).unwrap_or_else(|| vec!["/bin/sh".into(), "-c".into()]);
        let words = self.test.unwrap_or_default();
        let test = match words.split_first().map(|(kind, command)| (kind.as_str(), command)) {
            None => None,
            Some(("NONE", _)) => Some(Vec::new()),
            Some(("CMD", command @ [_, ..])) => Some(command.to_vec()),
            Some(("CMD-SHELL", command @ [_, ..])) => Some([&shell, command].concat()),
            Some(_) => {
                return Err(Cause::malformed(
                    "the health check needs NONE, or CMD or CMD-SHELL with a command",
                ));
            }
        };
        let duration = |nanos: Option<u64>| nanos.filter(|&nanos| nanos > 0).map(Duration::from_nanos);
        Ok(Healthcheck {
            test,
            interval: duration(self.interval),
            timeout: duration(self.timeout),
            retries: self.retries.filter(|&retries| retries > 0),
            start_period: duration(self.start_period),
            start_interval: duration(self.start_interval),
        })
    }
}
