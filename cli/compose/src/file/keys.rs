//! The keys that each mapping may have. `docs/guide/src/compose-file.md` gives the reasons.

use super::context::Context;
use super::error::{FileError, Result, quote, suggest, typos};
use super::node::{Node, Value};

/// Each list of keys is separated by spaces.
pub(super) struct Keys {
    honoured: &'static str,
    /// Keys without an effect in a simulation.
    ignored: &'static str,
    /// Ignored keys whose absence a program might notice, with the reason.
    warned: &'static [(&'static str, &'static str)],
    /// Keys that would change behaviour, with the reason and the next step.
    refused: &'static [(&'static str, &'static str)],
}

impl Keys {
    const fn new(honoured: &'static str, ignored: &'static str) -> Self {
        Self { honoured, ignored, warned: &[], refused: &[] }
    }

    /// Checks that `node` is null, or a mapping without unknown and refused keys.
    pub(super) fn check(&self, context: &Context, node: &Node) -> Result<()> {
        if node.is_null() {
            return Ok(());
        }
        self.check_spelling(context, node)?;
        let used = |groups| {
            flatten(groups).filter_map(|(key, reason)| {
                Some((key, node.get(key).filter(|value| !value.is_off())?, reason))
            })
        };
        for (key, value, reason) in used(self.warned) {
            context.warn(&value.at, format!("`{key}` is ignored: {reason}"));
        }
        used(self.refused)
            .try_for_each(|(key, value, reason)| context.report(unsupported(key, value, reason)))
    }

    pub(super) fn check_spelling(&self, context: &Context, node: &Node) -> Result<()> {
        let mut unknown = node.map()?.iter().filter(|(key, _)| !key.starts_with("x-") && !self.contains(key));
        unknown.try_for_each(|(key, value)| context.report(self.unknown(key, value)))
    }

    fn unknown(&self, key: &str, value: &Node) -> FileError {
        let homes = [(&SERVICE, "a service"), (&HEALTHCHECK, "`healthcheck`"), (&SETTINGS, "`x-samestep`")];
        let fallback = match homes.iter().find(|(keys, _)| keys.contains(key)) {
            Some((_, home)) => format!("it is a key of {home}, so check its indentation"),
            None if self.honoured.is_empty() => "remove it".to_owned(),
            None => format!("the keys with an effect here are {}", self.honoured.replace(' ', ", ")),
        };
        value.at.error(format!("unknown key {}; {}", quote(key), suggest(key, self.all(), &fallback)))
    }

    /// Returns `node` itself in the short syntax, and its `key` in the long syntax.
    pub(super) fn short_or_long<'a>(&self, context: &Context, node: &'a Node, key: &str) -> Result<&'a Node> {
        if !node.is_map() {
            return Ok(node);
        }
        self.check(context, node)?;
        node.require(key)
    }

    fn contains(&self, key: &str) -> bool {
        self.all().any(|known| known == key)
    }

    fn all(&self) -> impl Iterator<Item = &'static str> {
        let special = flatten(self.warned).chain(flatten(self.refused)).map(|(key, _)| key);
        self.honoured.split_whitespace().chain(self.ignored.split_whitespace()).chain(special)
    }
}

pub(super) fn unsupported(key: &str, value: &Node, reason: &str) -> FileError {
    value.at.error(format!("`{key}` is not supported: {reason}"))
}

/// Refuses a misspelt or misplaced `x-samestep`, which would otherwise be ignored like any extension.
pub(super) fn check_extension(node: &Node, is_root: bool) -> Result<()> {
    match &node.value {
        Value::List(items) => items.iter().try_for_each(|item| check_extension(item, false)),
        Value::Map(map) => map.iter().try_for_each(|(key, value)| {
            let is_similar = key.starts_with(['x', 'X']) && typos(key, EXTENSION).is_some();
            // A key such as `x-samestep-base` may hold an anchor, but only beside the real one.
            let is_substitute = is_root && key.contains("samestep") && !map.contains_key(EXTENSION);
            if is_similar && !is_root {
                Err(value
                    .at
                    .error(format!("{} has no effect here; put `{EXTENSION}` at the top level", quote(key))))
            } else if is_substitute || (is_similar && key != EXTENSION) {
                Err(value.at.error(format!("unknown key {}; did you mean `{EXTENSION}`?", quote(key))))
            } else {
                check_extension(value, false)
            }
        }),
        _ => Ok(()),
    }
}

fn flatten(groups: &'static [(&str, &str)]) -> impl Iterator<Item = (&'static str, &'static str)> {
    groups.iter().flat_map(|&(keys, reason)| keys.split_whitespace().map(move |key| (key, reason)))
}

pub(super) const EXTENSION: &str = "x-samestep";

pub(super) const ROOT: Keys =
    Keys::new("name include services networks volumes configs secrets x-samestep", "version models");
pub(super) const INCLUDE: Keys = Keys::new("path project_directory env_file", "");
pub(super) const SETTINGS: Keys = Keys::new(
    "clients jobs known faults duration short_runs date disk ready timeout checker checkers images share \
     crash_templates vary upgrade",
    "",
);
pub(super) const FAULTS: Keys = Keys::new("preset spare with without power_cuts survives", "");
pub(super) const SERVICE: Keys = Keys {
    honoured: "image build command entrypoint environment env_file working_dir user depends_on healthcheck \
               volumes tmpfs configs secrets restart stop_signal stop_grace_period hostname domainname \
               container_name links networks network_mode extra_hosts scale deploy profiles extends init \
               group_add post_start mem_limit memswap_limit privileged security_opt",
    ignored: "ports expose mac_address labels label_file annotations logging attach develop platform \
              pull_policy pull_refresh_after isolation runtime cgroup cgroup_parent userns_mode \
              blkio_config cpu_count cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime \
              cpu_shares cpus cpuset mem_reservation mem_swappiness \
              oom_kill_disable oom_score_adj pids_limit shm_size storage_opt ulimits",
    warned: &[
        ("cap_add cap_drop", "all nodes have the same privileges"),
        ("dns dns_opt dns_search", "the simulator resolves all names"),
        ("read_only", "the root directory of a node is writable"),
        ("sysctls", "the simulated kernel has fixed settings"),
        ("stdin_open tty", "a service has no terminal and no input"),
    ],
    refused: &[
        ("ipc pid uts", "each service runs on its own node; remove the key"),
        ("devices device_cgroup_rules gpus", "a node has none of the machine's devices; remove the key"),
        (
            "credential_spec external_links models provider use_api_socket",
            "a node reaches nothing outside the simulation; remove the key",
        ),
        ("pre_start pre_stop", "this hook does not run; move the command into `entrypoint`"),
        ("volumes_from", "name the shared volumes under `volumes`"),
    ],
};
pub(super) const HOOK: Keys = Keys::new("command user working_dir environment", "privileged");
pub(super) const EXTENDS: Keys = Keys::new("service file", "");
pub(super) const ENV_FILE: Keys = Keys::new("path required format", "");
pub(super) const DEPENDENCY: Keys = Keys::new("condition required", "restart");
pub(super) const HEALTHCHECK: Keys =
    Keys::new("test disable interval timeout retries start_period start_interval", "");
pub(super) const DEPLOY: Keys = Keys::new(
    "replicas resources restart_policy",
    "mode endpoint_mode labels placement rollback_config update_config",
);
pub(super) const RESTART_POLICY: Keys = Keys::new("condition max_attempts", "delay window");
pub(super) const ATTACHMENT: Keys = Keys {
    refused: &[("ipv6_address link_local_ips", "only an IPv4 address can be fixed; use `ipv4_address`")],
    ..Keys::new("aliases ipv4_address", "driver_opts gw_priority interface_name mac_address priority")
};
pub(super) const NETWORK: Keys =
    Keys::new("name", "attachable driver driver_opts enable_ipv4 enable_ipv6 external internal ipam labels");
pub(super) const MOUNT: Keys = Keys::new("type source target read_only bind volume", "consistency tmpfs");
pub(super) const MOUNT_BIND: Keys = Keys::new("create_host_path", "propagation recursive selinux");
pub(super) const MOUNT_VOLUME: Keys = Keys {
    refused: &[("subpath", "declare a volume for the directory"), ("nocopy", "remove the option")],
    ..Keys::new("", "labels")
};
pub(super) const VOLUME: Keys = Keys {
    warned: &[("external", "each run starts with a new volume")],
    ..Keys::new("name driver driver_opts", "labels")
};
pub(super) const GRANT: Keys = Keys::new("source target", "uid gid mode");
pub(super) const CONFIG: Keys = Keys {
    refused: &[(
        "external driver driver_opts template_driver",
        "put the content in a file, and name it with `file`",
    )],
    ..Keys::new("file content environment", "name labels")
};
