//! Gives services their names and addresses on the one network of a simulation.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use super::context::Context;
use super::error::{Location, Result, quote};
use super::node::Node;
use super::scalars::check_name;
use super::{Service, keys};

/// Sets the aliases and the address of each service. `nodes` has their definitions, in the same order.
pub(super) fn connect(
    context: &Context,
    root: &Node,
    project: &str,
    services: &mut [Service],
    nodes: &[&Node],
) -> Result<()> {
    let mut names = BTreeMap::from([("default", format!("{project}_default"))]);
    for (key, network) in root.entries_of("networks")? {
        keys::NETWORK.check(context, network)?;
        context.charge(project.len(), &network.at)?;
        names.insert(key, network.text_of("name")?.map_or_else(|| format!("{project}_{key}"), str::to_owned));
    }

    let mut claims = Claims::default();
    for (service, node) in services.iter_mut().zip(nodes) {
        add_own_names(service, node, &mut claims)?;
        let networks = attach(context, root, service, node, &mut claims)?;
        for key in networks {
            context.charge(names[key].len(), &node.at)?;
            service.networks.push(names[key].clone());
        }
    }
    add_peer_names(context, services, nodes)?;
    for service in services.iter_mut() {
        service.aliases.retain(|alias| *alias != service.name);
        service.aliases.sort();
        service.aliases.dedup();
    }

    let memberships: Vec<BTreeSet<&String>> =
        services.iter().map(|it| it.networks.iter().collect()).collect();
    let mut pairs = (0..services.len()).flat_map(|right| (0..right).map(move |left| (left, right)));
    if let Some((left, right)) =
        pairs.find(|&(left, right)| memberships[left].is_disjoint(&memberships[right]))
    {
        let node = nodes[right].get("networks").unwrap_or(nodes[right]);
        let [left, right] = [left, right].map(|index| &services[index].name);
        context.warn(
            &node.at,
            format!("`{left}` and `{right}` share no network, but all simulated nodes can reach each other"),
        );
    }
    Ok(())
}

/// Splits an item of `links` into the service and its alias.
pub(super) fn link(item: &Node) -> Result<(&str, &str)> {
    let text = item.text()?;
    Ok(text.split_once(':').unwrap_or((text, text)))
}

/// The owners of the values that only one container can have.
#[derive(Default)]
struct Claims(BTreeMap<String, String>);

impl Claims {
    fn claim(&mut self, value: &str, service: &Service, at: &Location) -> Result<()> {
        if service.replicas > 1 {
            return Err(at.error(format!(
                "{} replicas cannot share {}; remove this line",
                service.replicas,
                quote(value)
            )));
        }
        match self.0.insert(value.to_owned(), service.name.clone()) {
            Some(owner) => {
                Err(at.error(format!("the service `{owner}` has {} too; change one", quote(value))))
            }
            None => Ok(()),
        }
    }
}

fn add_own_names(service: &mut Service, node: &Node, claims: &mut Claims) -> Result<()> {
    if let Some(name) = node.text_of("container_name")? {
        let at = &node.require("container_name")?.at;
        claims.claim(name, service, at)?;
        service.aliases.push(check_name(name, at)?);
    }
    if let Some(name) = &service.hostname {
        service.aliases.push(check_name(name, &node.require("hostname")?.at)?);
        if let Some(domain) = node.text_of("domainname")? {
            service.aliases.push(check_name(&format!("{name}.{domain}"), &node.require("domainname")?.at)?);
        }
    }
    Ok(())
}

/// Applies the service's `networks`, and returns their keys.
fn attach<'a>(
    context: &Context,
    root: &Node,
    service: &mut Service,
    node: &'a Node,
    claims: &mut Claims,
) -> Result<Vec<&'a str>> {
    if !matches!(node.text_of("network_mode")?, None | Some("bridge" | "default")) {
        let reason =
            "each service has its own address on one network; remove the key, and connect by service name";
        return Err(keys::unsupported("network_mode", node.require("network_mode")?, reason));
    }
    let mut networks = Vec::new();
    for (key, attachment) in node.entries_of("networks")? {
        if key != "default" {
            root.declared("networks", key, &attachment.at)?;
        }
        networks.push(key.as_str());
        keys::ATTACHMENT.check(context, attachment)?;
        for alias in attachment.list_of("aliases")? {
            service.aliases.push(check_name(alias.text()?, &alias.at)?);
        }
        if let Some(text) = attachment.text_of("ipv4_address")? {
            let value = attachment.require("ipv4_address")?;
            let address = text.parse().ok().filter(|&address| is_assignable(address));
            let address =
                address.ok_or_else(|| value.expected("the IPv4 address of a host, such as `10.20.0.2`"))?;
            if let Some(first) = service.address.replace(address) {
                return Err(value.at.error(format!(
                    "a node has one address, and this service already has {first}; remove one"
                )));
            }
            claims.claim(text, service, &value.at)?;
        }
    }
    Ok(if networks.is_empty() { vec!["default"] } else { networks })
}

fn is_assignable(address: Ipv4Addr) -> bool {
    !(address.is_unspecified() || address.is_loopback() || address.is_multicast() || address.is_broadcast())
}

/// Adds the names from `links` and `extra_hosts`. Docker shows them to one service, but here all services see them.
fn add_peer_names(context: &Context, services: &mut [Service], nodes: &[&Node]) -> Result<()> {
    let mut names = Vec::new();
    for node in nodes {
        for item in node.list_of("links")? {
            let (peer, alias) = link(item)?;
            if let Ok(index) = services.binary_search_by_key(&peer, |service| &service.name) {
                names.push((alias, index, &item.at));
            }
        }
        for (name, value) in node.entries_of("extra_hosts")? {
            let address = value.text()?.parse().ok();
            if let Some(index) =
                services.iter().position(|service| address.is_some() && service.address == address)
            {
                names.push((name, index, &value.at));
            } else if value.text()? == "host-gateway" {
                context
                    .warn(&value.at, format!("{} is ignored: a node cannot reach the machine", quote(name)));
            } else {
                return Err(
                    value.expected("the `ipv4_address` of a service, since a simulation has no other hosts")
                );
            }
        }
    }

    let mut owners = BTreeMap::new();
    for (index, service) in services.iter().enumerate() {
        owners.extend(service.aliases.iter().map(|alias| (alias.clone(), index)));
    }
    owners.extend(services.iter().map(|service| service.name.clone()).zip(0..));
    for (name, index, at) in names {
        let owner = *owners.entry(check_name(name, at)?).or_insert(index);
        if owner != index {
            return Err(at.error(format!(
                "`{name}` already names the service `{}`, and all nodes see the same names; choose another",
                services[owner].name
            )));
        }
        services[index].aliases.push(name.to_owned());
    }
    Ok(())
}
