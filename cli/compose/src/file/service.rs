//! Converts the keys of a service that do not involve other services.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use samestep_guest::service::MemoryLimit;
use samestep_sim::command::Restart;

use super::context::Context;
use super::error::{Result, quote};
use super::mounts::Mounts;
use super::node::{NODE_BYTES, Node, Value};
use super::scalars::{check_name, clean_path, parse_bytes, split_command};
use super::{Healthcheck, Hook, Service, dotenv, keys, parse_signal};

/// Returns the service without its dependencies, aliases and address.
pub(super) fn read(
    context: &Context,
    mounts: &Mounts,
    project: &str,
    name: &str,
    node: &Node,
) -> Result<Service> {
    let error_count = context.error_count();
    keys::SERVICE.check(context, node)?;
    let has_build = node.get("build").is_some();
    context.charge(project.len(), &node.at)?;
    context.recover(check_name(name, &node.at))?;
    let (restart, retries) = context.or_default(restart(context, node))?;
    let text = |key| context.or_default(node.text_of(key)).map(|text| text.map(str::to_owned));
    let words = |key| context.or_default(node.optional(key, |node| arguments(context, node)));
    let signal =
        |node: &Node| parse_signal(node.text()?).ok_or_else(|| node.expected("a signal such as `SIGTERM`"));
    let service = Service {
        name: name.to_owned(),
        location: node.at.to_string(),
        image: text("image")?.or_else(|| has_build.then(|| format!("{project}{}{name}", separator(context)))),
        has_build,
        replicas: context.or_default(replicas(context, node))?,
        hostname: text("hostname")?,
        domainname: text("domainname")?,
        container_name: text("container_name")?,
        networks: Vec::new(),
        has_init: context.or_default(node.boolean_of("init", false))?,
        allows_rings: allows_rings(context, node),
        memory_limit: memory_limit(context, node),
        aliases: Vec::new(),
        address: None,
        entrypoint: words("entrypoint")?,
        command: words("command")?,
        environment: context.or_default(dotenv::environment(context, node))?,
        working_dir: context.or_default(node.optional("working_dir", working_dir))?.flatten(),
        user: text("user")?,
        group_add: context.or_default(node.list_of("group_add").and_then(strings))?,
        post_start: context.or_default(hooks(context, node))?,
        depends_on: BTreeMap::new(),
        healthcheck: context
            .or_default(node.optional("healthcheck", |node| healthcheck(context, node)))?
            .unwrap_or_default(),
        mounts: context.or_default(mounts.of_service(node))?,
        restart,
        retries: retries.filter(|retries| *retries > 0),
        stop_signal: context.or_default(node.optional("stop_signal", signal))?,
        stop_grace_period: context.or_default(node.optional("stop_grace_period", Node::duration))?,
        versions: Vec::new(),
    };
    if service.image.is_none() && context.error_count() == error_count {
        // An unset variable must not turn an image into the programs of the machine.
        if let Some(image) = node.entry("image") {
            context.report(image.expected("the name of an image"))?;
        } else if service.entrypoint.iter().chain(&service.command).all(Vec::is_empty) {
            context.report(node.at.error(format!(
                "the service {} has nothing to run; add `image`, `build` or `command`",
                quote(name)
            )))?;
        }
    }
    Ok(service)
}

/// See [`File::separator`](super::File::separator).
pub(super) fn separator(context: &Context) -> char {
    if context.is_on("COMPOSE_COMPATIBILITY") { '_' } else { '-' }
}

/// Releases ignored these keys, so no value is an error.
fn allows_rings(context: &Context, service: &Node) -> bool {
    let privileged =
        service.get("privileged").filter(|_| matches!(service.boolean_of("privileged", false), Ok(true)));
    if let Some(node) = privileged {
        context.warn(&node.at, "`privileged` only allows io_uring: all nodes have the same capabilities");
    }
    let Some(node) = service.get("security_opt").filter(|node| !node.is_off()) else {
        return privileged.is_some();
    };
    let options = service.list_of("security_opt").unwrap_or_default();
    let is_switch = |option: &Node| matches!(option.text(), Ok("seccomp=unconfined" | "seccomp:unconfined"));
    if options.is_empty() || !options.iter().all(is_switch) {
        context.warn(&node.at, "`security_opt` is ignored, except for the list item `seccomp=unconfined`");
    }
    privileged.is_some() || options.iter().any(is_switch)
}

/// Without `memswap_limit`, Docker allows as much swap as memory. Releases ignored these keys, so no value is an error.
fn memory_limit(context: &Context, service: &Node) -> Option<MemoryLimit> {
    let bytes_at = |path: &[&str]| {
        let node = path.iter().try_fold(service, |node, key| node.get(key)).filter(|node| !node.is_off())?;
        let bytes = node.text().ok().and_then(parse_bytes);
        if bytes.is_none() {
            context.warn(&node.at, "this limit is ignored: expected a size such as `512m` or `1.5g`");
        }
        bytes.filter(|bytes| *bytes > 0)
    };
    let bytes = bytes_at(&["deploy", "resources", "limits", "memory"]).or_else(|| bytes_at(&["mem_limit"]));
    let bytes = bytes.filter(|bytes| *bytes < u64::MAX)?;
    Some(MemoryLimit {
        bytes,
        with_swap: bytes_at(&["memswap_limit"]).unwrap_or(bytes.saturating_mul(2)).max(bytes),
    })
}

fn hooks(context: &Context, service: &Node) -> Result<Vec<Hook>> {
    let hook = |node: &Node| {
        keys::HOOK.check(context, node)?;
        let command = node.require("command")?;
        let words = Some(arguments(context, command)?).filter(|words| !words.is_empty());
        let environment = dotenv::environment(context, node)?;
        Ok(Hook {
            command: words.ok_or_else(|| command.expected("a command"))?,
            user: node.text_of("user")?.map(str::to_owned),
            working_dir: node.optional("working_dir", working_dir)?.flatten(),
            environment: environment.into_iter().filter_map(|(name, value)| Some((name, value?))).collect(),
        })
    };
    service.list_of("post_start")?.iter().map(hook).collect()
}

pub(super) fn replicas(context: &Context, service: &Node) -> Result<usize> {
    let count = |node: &Node| node.count(NODES_MAX);
    let mut replicas = service.optional("scale", count)?;
    if let Some(deploy) = service.get("deploy") {
        keys::DEPLOY.check(context, deploy)?;
        if let Some(node) = deploy.get("replicas") {
            let deployed = count(node)?;
            if let Some(scale) = replicas.filter(|scale| *scale != deployed) {
                return Err(node
                    .at
                    .error(format!("`replicas` is {deployed}, but `scale` is {scale}; remove one")));
            }
            replicas = Some(deployed);
        }
    }
    Ok(replicas.unwrap_or(1) as usize)
}

pub(super) fn arguments(context: &Context, node: &Node) -> Result<Vec<String>> {
    if let Value::List(items) = &node.value {
        return strings(items);
    }
    let text = node.text()?;
    context.charge(text.split_ascii_whitespace().count() * NODE_BYTES, &node.at)?;
    split_command(text, &node.at)
}

fn strings(items: &[Node]) -> Result<Vec<String>> {
    items.iter().map(|item| item.text().map(str::to_owned)).collect()
}

fn working_dir(node: &Node) -> Result<Option<PathBuf>> {
    match node.text()? {
        "" => Ok(None),
        text if text.starts_with('/') => Ok(Some(clean_path(Path::new(text)))),
        _ => Err(node.expected("an absolute path")),
    }
}

fn healthcheck(context: &Context, node: &Node) -> Result<Healthcheck> {
    keys::HEALTHCHECK.check(context, node)?;
    let test = node.optional("test", health_test)?.flatten();
    // Docker reads zero as "inherit".
    let duration = |key| Ok(node.optional(key, Node::duration)?.filter(|duration| !duration.is_zero()));
    Ok(Healthcheck {
        test: if node.boolean_of("disable", false)? { Some(Vec::new()) } else { test },
        interval: duration("interval")?,
        timeout: duration("timeout")?,
        retries: node.optional("retries", |node| node.count(u32::MAX))?.filter(|retries| *retries > 0),
        start_period: duration("start_period")?,
        start_interval: duration("start_interval")?,
    })
}

fn health_test(node: &Node) -> Result<Option<Vec<String>>> {
    let (has_shell, arguments) = match &node.value {
        Value::List(items) => {
            let Some((kind, arguments)) = items.split_first() else { return Ok(None) };
            match kind.choice(&[("CMD", Some(false)), ("CMD-SHELL", Some(true)), ("NONE", None)])? {
                Some(has_shell) => (has_shell, strings(arguments)?),
                None => return Ok(Some(Vec::new())),
            }
        }
        _ => (true, vec![node.text()?.to_owned()]),
    };
    if arguments.first().is_none_or(String::is_empty) {
        return Err(node.at.error("the health check has no command; add one, or write `disable: true`"));
    }
    let shell = if has_shell { vec!["/bin/sh".to_owned(), "-c".to_owned()] } else { Vec::new() };
    Ok(Some([shell, arguments].concat()))
}

/// Returns the policy, and its number of retries.
fn restart(context: &Context, service: &Node) -> Result<(Restart, Option<u32>)> {
    if let Some(policy) = service.get("deploy").and_then(|deploy| deploy.get("restart_policy")) {
        keys::RESTART_POLICY.check(context, policy)?;
        let restart = policy.optional("condition", |node| node.choice(&RESTARTS))?.unwrap_or(Restart::Always);
        return Ok((restart, policy.optional("max_attempts", |node| node.count(u32::MAX))?));
    }
    let Some(node) = service.get("restart").filter(|node| !node.is_off()) else {
        return Ok((Restart::No, None));
    };
    if let Some(retries) = node.text()?.strip_prefix("on-failure:").and_then(|count| count.parse().ok()) {
        return Ok((Restart::OnFailure, Some(retries)));
    }
    Ok((node.choice(&RESTARTS)?, None))
}

/// The limit on the replicas of all enabled services together.
pub(super) const NODES_MAX: u32 = 256;
const RESTARTS: [(&str, Restart); 6] = [
    ("no", Restart::No),
    ("always", Restart::Always),
    ("on-failure", Restart::OnFailure),
    ("unless-stopped", Restart::Always),
    ("none", Restart::No),
    ("any", Restart::Always),
];
