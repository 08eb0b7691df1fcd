//! Selects the enabled services, and checks the dependencies between them.

use std::collections::{BTreeMap, BTreeSet};

use super::context::Context;
use super::error::{Location, Result, quote, suggest};
use super::mounts::Mounts;
use super::node::Node;
use super::service::{self, NODES_MAX};
use super::{Condition, Service, keys, networks, settings};

struct Dependency<'a> {
    at: &'a Location,
    condition: Condition,
    is_required: bool,
}

type Dependencies<'a> = BTreeMap<&'a str, Dependency<'a>>;

pub(super) fn services(context: &Context, root: &Node, project: &str) -> Result<Vec<Service>> {
    let enabled = enabled(context, root)?;
    let running = running(context, &enabled)?;
    if running.is_empty() {
        let at = &root.entry("services").unwrap_or(root).at;
        return Err(at.error("no service is enabled; add one under `services`, or enable a profile"));
    }

    let mounts = Mounts::new(context, root)?;
    let mut services = Vec::new();
    let mut graph = BTreeMap::new();
    for (&name, node) in &running {
        let mut service = service::read(context, &mounts, project, name, node)?;
        let mut dependencies = dependencies(context, root, node)?;
        let disabled = dependencies
            .iter()
            .find(|(peer, dependency)| dependency.is_required && !enabled.contains_key(*peer));
        if let Some((peer, dependency)) = disabled {
            context.report(dependency.at.error(format!(
                "the service {} is behind a profile; enable that with --profile or COMPOSE_PROFILES",
                quote(peer)
            )))?;
        }
        dependencies.retain(|peer, _| running.contains_key(peer));
        service.depends_on =
            dependencies.iter().map(|(&peer, dependency)| (peer.to_owned(), dependency.condition)).collect();
        services.push(service);
        graph.insert(name, dependencies);
    }
    let mut acyclic = BTreeSet::new();
    for name in graph.keys() {
        if context.recover(check_cycles(&graph, name, &mut Vec::new(), &mut acyclic))?.is_none() {
            break;
        }
    }
    let nodes: Vec<&Node> = running.into_values().collect();
    context.recover(networks::connect(context, root, project, &mut services, &nodes))?;
    Ok(services)
}

/// Returns the services of the active profiles, and the clients and jobs with everything that they require.
fn enabled<'a>(context: &Context, root: &'a Node) -> Result<BTreeMap<&'a str, &'a Node>> {
    let active: BTreeSet<_> =
        context.variable("COMPOSE_PROFILES").unwrap_or_default().split(',').map(str::trim).collect();
    let mut declared = BTreeSet::new();
    let mut enabled = BTreeMap::new();
    for (name, node) in root.entries_of("services")? {
        keys::SERVICE.check_spelling(context, node)?;
        let profiles = node.list_of("profiles")?.iter().map(Node::text).collect::<Result<Vec<_>>>()?;
        declared.extend(profiles.iter().copied());
        if profiles.is_empty()
            || active.contains("*")
            || profiles.iter().any(|profile| active.contains(profile))
        {
            enabled.insert(name.as_str(), node);
        }
    }

    for profile in active.difference(&declared).filter(|it| !["", "*"].contains(it)) {
        let advice = suggest(profile, declared.iter().copied(), "check its spelling");
        context.warn(&root.at, format!("no service has the profile {}; {advice}", quote(profile)));
    }
    let mut pending = Vec::new();
    for (key, role) in [("clients", "client"), ("jobs", "job")] {
        for (name, at) in settings::listed(root, key)? {
            let Some(node) = context.recover(root.declared("services", name, at))? else { continue };
            if service::replicas(context, node) == Ok(0) {
                context.report(
                    at.error(format!("the {role} {} has 0 replicas; give it at least one", quote(name))),
                )?;
            }
            pending.push((name, at));
        }
    }
    while let Some((name, at)) = pending.pop() {
        let node = root.declared("services", name, at)?;
        if enabled.insert(name, node).is_none() {
            let required = dependencies(context, root, node)?
                .into_iter()
                .filter(|(_, dependency)| dependency.is_required);
            pending.extend(required.map(|(peer, dependency)| (peer, dependency.at)));
        }
    }
    Ok(enabled)
}

/// Returns the services with at least one replica.
fn running<'a>(
    context: &Context,
    enabled: &BTreeMap<&'a str, &'a Node>,
) -> Result<BTreeMap<&'a str, &'a Node>> {
    let mut running = BTreeMap::new();
    let mut total = 0;
    for (&name, &node) in enabled {
        let replicas = context.recover(service::replicas(context, node))?.unwrap_or(1);
        total += replicas;
        if total > NODES_MAX as usize {
            return Err(node.at.error(format!(
                "this service makes {total} nodes, above the limit of {NODES_MAX}; run fewer"
            )));
        }
        if replicas > 0 {
            running.insert(name, node);
        }
    }
    Ok(running)
}

fn dependencies<'a>(context: &Context, root: &Node, service: &'a Node) -> Result<Dependencies<'a>> {
    let mut dependencies = Dependencies::new();
    for item in service.list_of("links")? {
        let (peer, _) = networks::link(item)?;
        dependencies
            .insert(peer, Dependency { at: &item.at, condition: Condition::Started, is_required: true });
    }
    for (peer, node) in service.entries_of("depends_on")? {
        keys::DEPENDENCY.check(context, node)?;
        let condition = context.or_default(node.optional("condition", |node| node.choice(&CONDITIONS)))?;
        let condition = condition.unwrap_or(Condition::Started);
        dependencies.insert(
            peer,
            Dependency { at: &node.at, condition, is_required: node.boolean_of("required", true)? },
        );
    }
    let mut declared = Dependencies::new();
    for (peer, dependency) in dependencies {
        if context.recover(root.declared("services", peer, dependency.at))?.is_some() {
            declared.insert(peer, dependency);
        }
    }
    Ok(declared)
}

/// Searches depth-first from `name`. The limit on nodes bounds the recursion.
fn check_cycles<'a>(
    graph: &BTreeMap<&str, Dependencies<'a>>,
    name: &'a str,
    path: &mut Vec<&'a str>,
    acyclic: &mut BTreeSet<&'a str>,
) -> Result<()> {
    path.push(name);
    for (peer, dependency) in &graph[name] {
        if acyclic.contains(peer) {
            continue;
        }
        if let Some(start) = path.iter().position(|name| name == peer) {
            let cycle = path[start..].join(" -> ");
            return Err(dependency
                .at
                .error(format!("the dependencies form the cycle {cycle} -> {peer}; remove one")));
        }
        check_cycles(graph, peer, path, acyclic)?;
    }
    path.pop();
    acyclic.insert(name);
    Ok(())
}

const CONDITIONS: [(&str, Condition); 3] = [
    ("service_started", Condition::Started),
    ("service_healthy", Condition::Healthy),
    ("service_completed_successfully", Condition::Completed),
];
