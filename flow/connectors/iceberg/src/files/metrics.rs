//! Which counts and bounds the manifests have of each column, by `write.metadata.metrics.*`.

use std::collections::HashMap;

use iceberg::spec::Schema;

const DEFAULT: &str = "write.metadata.metrics.default";
const OF_COLUMN: &str = "write.metadata.metrics.column.";
/// Iceberg's default for the number of columns with metrics, which keeps manifests small.
pub(super) const COLUMNS_MAX: usize = 100;

/// Which metrics a column has; bounds are truncated to the given length.
#[derive(Clone, Copy)]
pub(super) enum Mode {
    None,
    Counts,
    /// Counts, and bounds that are cut to this many characters or bytes.
    Bounds(usize),
}

impl Default for Mode {
    fn default() -> Self {
        Self::Bounds(16)
    }
}

impl Mode {
    pub(super) const FULL: Self = Self::Bounds(usize::MAX);

    fn parse(key: &str, text: &str) -> Result<Self, String> {
        let length = |text: &str| {
            let digits = text.strip_prefix("truncate(")?.strip_suffix(')')?;
            digits.parse().ok().filter(|it| *it > 0)
        };
        match &*text.trim().to_lowercase() {
            "none" => Ok(Self::None),
            "counts" => Ok(Self::Counts),
            "full" => Ok(Self::FULL),
            other => length(other).map(Self::Bounds).ok_or_else(|| {
                format!(
                    "the table property '{key}' is '{text}'; use none, counts, truncate(N) or full"
                )
            }),
        }
    }
}

/// The metrics mode of each column.
#[derive(Default)]
pub(crate) struct Metrics {
    default: Mode,
    by_field_id: HashMap<i32, Mode>,
}

impl Metrics {
    pub(crate) fn new(
        properties: &HashMap<String, String>,
        schema: &Schema,
    ) -> Result<Self, String> {
        let mut metrics = Self::default();
        for (key, text) in properties {
            if key == DEFAULT {
                metrics.default = Mode::parse(key, text)?;
            } else if let Some(name) = key.strip_prefix(OF_COLUMN) {
                let (id, mode) = (schema.field_id_by_name(name), Mode::parse(key, text)?);
                metrics.by_field_id.extend(id.map(|id| (id, mode)));
            }
        }
        Ok(metrics)
    }

    /// Returns the mode of a column, which is at this index among those that can have bounds.
    pub(super) fn mode(&self, field_id: i32, index: usize) -> Mode {
        match self.by_field_id.get(&field_id) {
            Some(mode) => *mode,
            None if index < COLUMNS_MAX => self.default,
            None => Mode::None,
        }
    }
}
