//! The counts in the summary of a snapshot, from which engines estimate the size of a table.

use std::collections::HashMap;

use iceberg::spec::{DataContentType, DataFile, Operation, Summary};

/// The name of each count, and the word that Iceberg has for its decrease.
const NAMES: [[&str; 2]; 6] = [
    ["data-files", "deleted"],
    ["records", "deleted"],
    ["files-size", "removed"],
    ["delete-files", "removed"],
    ["position-deletes", "removed"],
    ["equality-deletes", "removed"],
];

/// What a snapshot adds, or what it removes.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Counts {
    data_files: u64,
    records: u64,
    bytes: u64,
    delete_files: u64,
    position_deletes: u64,
    equality_deletes: u64,
}

impl Counts {
    pub(super) fn add(&mut self, file: &DataFile) {
        let (files, rows) = match file.content_type() {
            DataContentType::Data => (&mut self.data_files, &mut self.records),
            DataContentType::PositionDeletes => {
                (&mut self.delete_files, &mut self.position_deletes)
            }
            DataContentType::EqualityDeletes => {
                (&mut self.delete_files, &mut self.equality_deletes)
            }
        };
        *files += 1;
        *rows += file.record_count();
        self.bytes += file.file_size_in_bytes();
    }

    /// Returns the counts in the order of [`NAMES`].
    fn all(self) -> [u64; 6] {
        [
            self.data_files,
            self.records,
            self.bytes,
            self.delete_files,
            self.position_deletes,
            self.equality_deletes,
        ]
    }
}

pub(super) fn summarize(parent: Option<&Summary>, added: Counts, removed: Counts) -> Summary {
    let mut counts = HashMap::new();
    for (at, [name, decrease]) in NAMES.into_iter().enumerate() {
        let (more, fewer) = (added.all()[at], removed.all()[at]);
        counts.extend((more > 0).then(|| (format!("added-{name}"), more.to_string())));
        counts.extend((fewer > 0).then(|| (format!("{decrease}-{name}"), fewer.to_string())));

        let key = format!("total-{name}");
        let before = parent.map_or(Some(0_u64), |it| {
            it.additional_properties.get(&key)?.parse().ok()
        });
        let total = before.and_then(|before| before.checked_add(more)?.checked_sub(fewer));
        counts.extend(total.map(|total| (key, total.to_string())));
    }

    let only_adds = added.delete_files == 0 && removed == Counts::default();
    Summary {
        operation: if only_adds {
            Operation::Append
        } else {
            Operation::Overwrite
        },
        additional_properties: counts,
    }
}
