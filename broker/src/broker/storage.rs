//! Opens the log directories and the shard at a start.

use anyhow::{Context, Result, anyhow, ensure};
use thalweg_log::disk::{Disk, RealDisk};
use thalweg_log::journal::JournalOptions;
use thalweg_log::limits::MANIFEST_BYTES_MIN;
use thalweg_model::Uuid;
use thalweg_replica::{Shard, ShardConfig};

use crate::clock::Clock;
use crate::config::BrokerConfig;
use crate::lifecycle::exec_again;
use crate::random::random_bytes;
use crate::repair;
use crate::storage::data_dir::{DataDir, has_identity};
use crate::storage::extra_dirs::{self, ExtraDirs};
use crate::storage::set_aside;

/// The directories stay locked while the first two values live.
pub(super) fn open(
    config: &BrokerConfig,
    clock: &Clock,
) -> Result<(DataDir, ExtraDirs, Shard<RealDisk>)> {
    let fresh_id = || random_bytes().map(Uuid::from_random);
    let (node, cluster_id) = (config.node_id(), config.cluster_id());
    let is_new = !has_identity(config.data());
    let mut data = DataDir::open(config.data(), node, cluster_id, fresh_id()?)?;
    if is_new && config.has_automatic_id() {
        data.set_provisional_id(node)?;
    }
    set_aside::resume(&mut data, config.extra_data_dirs(), fresh_id()?)?;
    let ids = config.extra_data_dirs().iter().map(|_| fresh_id());
    let ids = ids.collect::<Result<_, _>>()?;
    let (disk, extra_dirs) = extra_dirs::open(&data, config.extra_data_dirs(), ids)?;
    let disk = disk.with_producers_max(config.memory().producers());
    for notice in &extra_dirs.notices {
        tracing::warn!("{notice}");
    }

    if !config.io_uring_enabled() {
        disk.forbid_io_uring();
    } else if !disk.uses_io_uring() {
        tracing::info!("io_uring is not available, so threads sync the files");
    }

    check_repair(config, &data)?;
    let shard_config = ShardConfig {
        dir: data.path.clone(),
        directory: data.id,
        seed: u64::from_be_bytes(*random_bytes()?.first_chunk().expect("16 bytes hold 8")),
        journal: journal_options(config, &disk),
        manifest_bytes_min: MANIFEST_BYTES_MIN,
    };

    let can_rejoin = data.founding_id.is_some() && config.quorum().has_others(node);
    let opened = if set_aside::lacks_manifest(&data.path, !can_rejoin) {
        Err((anyhow!("its manifest is missing"), true))
    } else {
        thalweg_cluster::damage::open(disk, shard_config, clock.now()).map_err(|error| {
            let is_damage = set_aside::is_damage(&error);
            (error.into(), is_damage)
        })
    };
    let (error, is_damage) = match opened {
        Ok(shard) => {
            extra_dirs.report_missing(&shard);
            return Ok((data, extra_dirs, shard));
        }
        Err(failure) => failure,
    };

    let error = error.context(format!(
        "the data in {} cannot be opened as directory.id {} of meta.properties",
        data.path.display(),
        data.id
    ));
    if !is_damage || !can_rejoin {
        if is_damage
            || matches!(
                error.downcast_ref(),
                Some(thalweg_replica::OpenError::Log { .. })
            )
        {
            tracing::error!(
                "if the files are lost for good, restore a backup. Without one, `thalweg export TOPIC \
                 --partition N --data FOLDER` saves the records in each partition's folder for a \
                 node with a new data directory"
            );
        }
        return Err(error);
    }

    tracing::error!("{error:#}");
    set_aside::request(&data)?;
    Err(exec_again()).context("the node cannot restart itself")
}

fn journal_options(config: &BrokerConfig, disk: &RealDisk) -> JournalOptions {
    let default = JournalOptions::default();
    let chunks_max = disk.thresholds().journal_chunks_max() as u64;
    JournalOptions {
        bulk_bytes_min: config.resources().bulk_bytes_min,
        ring_bytes_max: (default.ring_bytes_max)
            .min(chunks_max.saturating_mul(default.chunk_bytes)),
        ..default
    }
}

fn check_repair(config: &BrokerConfig, data: &DataDir) -> Result<()> {
    ensure!(
        !data.path.join(repair::UNFINISHED).exists(),
        "a repair of {} was interrupted: stop all nodes and run `thalweg repair` again",
        data.path.display()
    );
    let marker = data.path.join(repair::ACLS_LOST);
    ensure!(
        !(marker.exists()
            && config
                .authorizer()
                .is_some_and(|access| access.allows_if_no_acl())),
        "the ACLs were lost before a repair, so allow.everyone.if.no.acl.found=true would open every topic: start with false, recreate the ACLs, then delete {}",
        marker.display()
    );
    Ok(())
}
