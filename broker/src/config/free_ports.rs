//! Replaces port 0 in the listeners with a free port.
//!
//! A node registers its addresses with the cluster before it listens for clients, so the choice
//! cannot wait for the listener.

use std::collections::BTreeMap;

use thalweg_metadata::start::Settings;
use thalweg_platform::reserve_port;

/// As in Kafka, an advertised port 0 stands for the port of the listener with the same name. Invalid
/// entries stay as they are, and are reported when they are parsed or bound.
pub(super) fn choose(settings: &mut Settings) {
    let mut bound = BTreeMap::new();
    replace_ports(settings, "listeners", |name, host, port| {
        let port = if port == 0 { free_port(host)? } else { port };
        bound.insert(name, port);
        Some(port)
    });
    replace_ports(settings, "advertised.listeners", |name, _, _| {
        bound.get(&name).copied()
    });
}

fn free_port(host: &str) -> Option<u16> {
    let reserved = match host.trim_matches(['[', ']']) {
        "" | "0.0.0.0" | "::" => reserve_port("[::]:0").or_else(|_| reserve_port("0.0.0.0:0")),
        host => reserve_port((host, 0)),
    };
    reserved.ok()
}

/// Calls `port_of` with the name, host and port of each entry, and uses its result in place of 0.
fn replace_ports(
    settings: &mut Settings,
    key: &str,
    mut port_of: impl FnMut(String, &str, u16) -> Option<u16>,
) {
    let mut replace = |entry: &str| {
        let (name, address) = entry.split_once("://")?;
        let (host, port) = address.rsplit_once(':')?;
        let port = port.parse().ok()?;
        let chosen = port_of(name.to_ascii_uppercase(), host, port)?;
        (port == 0).then(|| format!("{name}://{host}:{chosen}"))
    };
    let given = settings.list(key);
    let entries = Vec::from_iter(
        given
            .iter()
            .map(|it| replace(it).unwrap_or_else(|| it.clone())),
    );
    if entries != given
        && let Some(origin) = settings.origin(key).cloned()
    {
        settings.set(key, &entries.join(","), origin);
    }
}
