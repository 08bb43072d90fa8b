//! Authorizes peers. A new node must have ClusterAction or be a super user. An existing member
//! needs neither as long as its principal is unchanged; each node learns that principal from the
//! process at the member's address and stores it.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use thalweg_cluster::controller::has_left;
use thalweg_metadata::acl::{CLUSTER_NAME, Requester};
use thalweg_model::BrokerId;
use thalweg_model::acl::{Operation, ResourceType};
use thalweg_text::encoding::decode;

use super::Cluster;
use crate::peers::{Claim, Remote};

/// In the data directory: a line `NODE=PRINCIPAL` for each peer.
const FILE: &str = "peer-principals";

/// Escaped principals by node.
type ByNode = BTreeMap<BrokerId, String>;

/// Why the stored principals cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("cannot read {}: {cause}; restore the file, or delete it to learn the members' principals again", path.display())]
pub(crate) struct UnreadablePrincipals {
    path: PathBuf,
    cause: io::Error,
}

#[derive(Default)]
struct Principals {
    path: PathBuf,
    /// The principals stored in the file.
    bound: ByNode,
    /// Principals seen at a node's address. They suffice for two members to accept each other's
    /// hello, which then confirms them.
    unconfirmed: ByNode,
    warned: BTreeSet<BrokerId>,
}

/// Authorizes peers, if there are an authorizer and TLS or SASL between nodes.
pub(crate) fn authorize_peers(
    cluster: &Rc<Cluster>,
    data: &Path,
) -> Result<(), UnreadablePrincipals> {
    if cluster.config.authorizer().is_none() || !cluster.config.node_security().authenticates() {
        return Ok(());
    }

    let path = data.join(FILE);
    let bound = match read(&path) {
        Ok(bound) => bound,
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => ByNode::new(),
        Err(cause) => return Err(UnreadablePrincipals { path, cause }),
    };
    let principals = RefCell::new(Principals {
        path,
        bound,
        ..Principals::default()
    });

    let weak = Rc::downgrade(cluster);
    cluster.peers.authorize_with(move |peer, remote, claim| {
        let cluster = weak.upgrade().ok_or("this node is stopping")?;
        principals
            .borrow_mut()
            .decide(&cluster, peer, remote, claim)
    });
    Ok(())
}

impl Principals {
    fn decide(
        &mut self,
        cluster: &Cluster,
        peer: BrokerId,
        remote: &Remote,
        claim: Claim,
    ) -> Result<(), String> {
        let principal = remote.principal.escape_default().to_string();
        if !has_cluster_action(cluster, remote) {
            // A starting node may not have replayed the member's record yet.
            let is_behind = cluster.lifecycle.phase().is_starting()
                && cluster.peers.identity().cluster.is_some();
            let image = cluster.image();
            let is_member =
                !has_left(&image, peer) && (is_behind || image.quorum().member(peer).is_some());
            if is_member && claim != Claim::Connects {
                self.unconfirmed.insert(peer, principal.clone());
            }
            let known = self
                .bound
                .get(&peer)
                .or_else(|| self.unconfirmed.get(&peer));
            let name = remote
                .principal
                .replace(char::is_control, "?")
                .replace('\'', r"'\''");
            let missing = format!(
                "{name} lacks ClusterAction on the cluster; run `thalweg acl allow '{name}' cluster-action --cluster`, or add it to super.users"
            );
            if !is_member || known != Some(&principal) {
                return Err(format!("node {peer} is not authorized: {missing}"));
            }
            if claim == Claim::Confirmed && self.warned.insert(peer) {
                tracing::warn!("node {peer} is accepted only as an existing member: {missing}");
            }
        }

        if claim == Claim::Confirmed && self.bound.get(&peer) != Some(&principal) {
            self.bound.insert(peer, principal);
            if let Err(error) = write(&self.path, &self.bound) {
                tracing::error!(%error, "cannot write {}", self.path.display());
            }
        }

        Ok(())
    }
}

fn has_cluster_action(cluster: &Cluster, remote: &Remote) -> bool {
    let requester = Requester {
        principal: &remote.principal,
        address: remote.address,
    };
    let image = cluster.image();
    let resource = (ResourceType::Cluster, CLUSTER_NAME);
    cluster.config.authorizer().is_none_or(|access| {
        access.is_super_user(requester.principal)
            || access.allows(image.acls(), &requester, Operation::ClusterAction, resource)
    })
}

fn read(path: &Path) -> io::Result<ByNode> {
    let bytes = fs::read(path)?;
    let text = decode(&bytes).map_err(io::Error::other)?;
    let entries = text.lines().filter(|line| !line.is_empty()).map(|line| {
        let (node, principal) = line.split_once('=')?;
        Some((BrokerId(node.parse().ok()?), principal.to_owned()))
    });
    let entries: Option<ByNode> = entries.collect();
    entries.ok_or_else(|| io::Error::other("a line is not NODE=PRINCIPAL"))
}

/// A crash leaves the old file or the new one.
fn write(path: &Path, bound: &ByNode) -> io::Result<()> {
    let mut text = Vec::new();
    for (node, principal) in bound {
        writeln!(text, "{node}={principal}")?;
    }
    crate::storage::small_file::replace(path, &text)
}
