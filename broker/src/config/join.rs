//! Expands `--join HOST:PORT` into the settings that a node needs to join a cluster.

use std::path::{Path, PathBuf};

use thalweg_metadata::start::{DATA_DEFAULT, Origin, Settings, controller_names};

const SEEDS: &str = "controller.quorum.bootstrap.servers";
const ORIGIN: Origin = Origin::CommandLine("--join");

/// The default port of the controller listener.
const PEERS_PORT: u16 = 9093;

/// The range of provisional node ids, which is clear of hand-picked ones. A node keeps such an id
/// only if its cluster assigns none.
const RANDOM_IDS: std::ops::Range<u32> = 10_000..100_000;

/// Sets the bootstrap servers to these addresses, and fills in the other required settings unless
/// they are set.
pub(super) fn join(settings: &mut Settings, addresses: &[String]) {
    let is_set = |settings: &Settings, key: &str| {
        let origin = settings.origin(key);
        origin.is_some_and(|origin| *origin != Origin::Default)
    };
    let set = |settings: &mut Settings, key: &str, value: &str| {
        settings.set(key, value, ORIGIN);
    };

    let addresses = addresses
        .iter()
        .map(|address| match address.rsplit_once(':') {
            Some(_) => address.clone(),
            None => format!("{address}:{PEERS_PORT}"),
        });
    let addresses = addresses.collect::<Vec<_>>().join(",");
    set(settings, SEEDS, &addresses);
    if !is_set(settings, "controller.listener.names") {
        set(settings, "controller.listener.names", "CONTROLLER");
    }

    let listeners = settings.list("listeners");
    let controllers = controller_names(settings);
    let is_controller = |listener: &String| {
        let name = listener.split_once("://").map(|(name, _)| name);
        name.is_some_and(|name| controllers.contains(&name.trim().to_ascii_uppercase()))
    };
    if !listeners.iter().any(is_controller)
        && let Some(name) = controllers.first()
    {
        let listeners = format!("{},{name}://:{PEERS_PORT}", listeners.join(","));
        set(settings, "listeners", &listeners);
    }

    if !is_set(settings, "node.id") && !is_set(settings, "broker.id") {
        let data = settings.list("log.dirs").into_iter().next();
        let data = PathBuf::from(data.unwrap_or_else(|| DATA_DEFAULT.to_owned()));
        let id = stored_node_id(&data).unwrap_or_else(|| random_id().to_string());
        set(settings, "node.id", &id);
    }
}

/// Whether [`join`] was applied to these settings.
pub(super) fn is_given(settings: &Settings) -> bool {
    settings.origin(SEEDS) == Some(&ORIGIN)
}

/// Whether [`join`] has set the node id.
pub(super) fn has_set_id(settings: &Settings) -> bool {
    settings.origin("node.id") == Some(&ORIGIN)
}

/// The node id in a data directory's `meta.properties`, if any.
fn stored_node_id(data: &Path) -> Option<String> {
    let text = std::fs::read_to_string(data.join("meta.properties")).ok()?;
    let mut lines = text.lines().filter_map(|line| line.split_once('='));
    let found = lines.find(|(key, _)| matches!(key.trim(), "node.id" | "broker.id"));
    found.map(|(_, id)| id.trim().to_owned())
}

fn random_id() -> u32 {
    // If randomness is unavailable, startup fails shortly afterwards with its own error.
    let random = getrandom::u32().unwrap_or_default();
    RANDOM_IDS.start + random % (RANDOM_IDS.end - RANDOM_IDS.start)
}
