//! How RocksDB is configured for a job's local store.

use rocksdb::{BlockBasedIndexType, BlockBasedOptions, Cache, DBCompressionType, Options};
use rustix::process::{Resource, getrlimit};

use crate::{MemoryBudget, prefix_filter};

pub(crate) fn options(budget: MemoryBudget) -> Options {
    // Partitioned indexes and filters live in the block cache, so memory does not grow with the
    // number of keys.
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&Cache::new_lru_cache(budget.block_cache()));
    table.set_bloom_filter(10.0, false);
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_partition_filters(true);
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_top_level_index_and_filter(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);

    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_block_based_table_factory(&table);
    options.set_write_buffer_size(budget.memtable());
    options.set_prefix_extractor(prefix_filter::extractor());
    options.set_max_write_buffer_number(2);
    options.set_target_file_size_base(budget.table_file());
    options.set_memtable_prefix_bloom_ratio(0.03);
    options.set_memtable_whole_key_filtering(true);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_level_compaction_dynamic_level_bytes(true);
    // The defaults are for files of 64 MB in level 0, and would rewrite the next level too often.
    options.set_level_zero_file_num_compaction_trigger(10);
    options.set_max_bytes_for_level_base(budget.base_level());
    // Syncing a whole table file at once would delay the commits of a broker on the same disk.
    options.set_bytes_per_sync(1 << 20);
    options.set_max_open_files(open_files_max(getrlimit(Resource::Nofile).current));
    options.set_max_log_file_size(4 << 20);
    options.set_keep_log_file_num(2);
    options
}

/// Most entries of an epoch's file are soon rewritten by a compaction or replaced, so it is not
/// compressed.
pub(crate) fn for_new_files(mut options: Options) -> Options {
    options.set_compression_type(DBCompressionType::None);
    options
}

/// Raises the soft limit to the hard one. The usual 1,024 files are not enough for a few large
/// jobs.
pub fn raise_open_files_limit() {
    // If this fails, each store keeps fewer files open.
    let _ = thalweg_platform::raise_open_files_limit();
}

/// The files that one store keeps open. RocksDB reopens the others when it needs them, and takes no
/// number below 20.
fn open_files_max(process_limit: Option<u64>) -> i32 {
    process_limit.map_or(256, |limit| (limit / 32).clamp(20, 256) as i32)
}
