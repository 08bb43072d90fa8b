//! Which snapshots are read, as the read options of Flink's connector say.

use flow_model::Options;

pub(super) const SKIP_OVERWRITES: &str = "streaming-skip-overwrite-snapshots";
const STRATEGY: &str = "starting-strategy";
const SCAN_FIRST: &str = "TABLE_SCAN_THEN_INCREMENTAL";
const FROM_LATEST: &str = "INCREMENTAL_FROM_LATEST_SNAPSHOT";
const AFTER_LATEST: &str = "INCREMENTAL_FROM_LATEST_SNAPSHOT_EXCLUSIVE";
const FROM_EARLIEST: &str = "INCREMENTAL_FROM_EARLIEST_SNAPSHOT";
const FROM_ID: &str = "INCREMENTAL_FROM_SNAPSHOT_ID";
const FROM_TIME: &str = "INCREMENTAL_FROM_SNAPSHOT_TIMESTAMP";

/// Names a snapshot.
#[derive(Clone, Debug)]
pub(super) enum Point {
    Latest,
    Earliest,
    Id(i64),
    Tag(String),
    /// The one that was current at this time.
    AsOf(i64),
    /// The first that is not older than this time.
    Since(i64),
}

impl Point {
    /// The point that one of these options names.
    fn among(options: &Options, keys: &[&str]) -> Result<Option<Self>, String> {
        let given = Vec::from_iter(
            keys.iter()
                .filter_map(|key| Some((*key, options.get(key)?))),
        );
        let (key, text) = match given[..] {
            [] => return Ok(None),
            [one] => one,
            [(first, _), (second, _), ..] => {
                return Err(format!("set '{first}' or '{second}', not both"));
            }
        };

        let number = text
            .trim()
            .parse()
            .map_err(|_| format!("option '{key}' must be a number"));
        Ok(Some(match key {
            "as-of-timestamp" => Self::AsOf(number?),
            "start-snapshot-timestamp" => Self::Since(number?),
            "tag" | "start-tag" | "end-tag" => Self::Tag(text.to_owned()),
            _ => Self::Id(number?),
        }))
    }
}

/// What is read of a snapshot. Its names are part of stored jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(super) enum Part {
    AllRows,
    AddedRows,
    Nothing,
}

/// The first snapshot to read, and the last.
#[derive(Clone, Debug)]
pub struct Selection {
    pub(super) start: Point,
    pub(super) part: Part,
    /// A stream has none.
    pub(super) end: Option<Point>,
    pub(super) branch: Option<String>,
    pub(super) skips_overwrites: bool,
}

impl Selection {
    /// Refuses options that contradict each other.
    pub fn from_options(options: &Options) -> Result<Self, String> {
        let is_stream = options.flag("streaming", false)?;
        let at = Point::among(options, &["snapshot-id", "as-of-timestamp", "tag"])?;
        let start = Point::among(
            options,
            &["start-snapshot-id", "start-snapshot-timestamp", "start-tag"],
        )?;
        let end = Point::among(options, &["end-snapshot-id", "end-tag"])?;
        let branch = options
            .get("branch")
            .filter(|it| *it != "main")
            .map(str::to_owned);
        let strategies = [
            SCAN_FIRST,
            FROM_LATEST,
            AFTER_LATEST,
            FROM_EARLIEST,
            FROM_ID,
            FROM_TIME,
        ];
        let strategy = options.choice(STRATEGY, &strategies)?;
        let strategy = options
            .get(STRATEGY)
            .filter(|_| is_stream)
            .map(|_| strategy);

        if at.is_some() && (is_stream || start.is_some() || branch.is_some()) {
            return Err("'snapshot-id', 'as-of-timestamp' and 'tag' exclude 'streaming', 'branch' and a start".into());
        } else if end.is_some() && (is_stream || start.is_none()) {
            return Err(
                "'end-snapshot-id' and 'end-tag' need a start, and exclude 'streaming'".into(),
            );
        } else if !is_stream && matches!(start, Some(Point::Since(_))) {
            // Flink ignores it then.
            return Err("'start-snapshot-timestamp' needs 'streaming'".into());
        }

        let at = at.unwrap_or(Point::Latest);
        let (start, part) = match (strategy, start) {
            (None | Some(SCAN_FIRST), None) => (at.clone(), Part::AllRows),
            (Some(FROM_LATEST), None) => (Point::Latest, Part::AddedRows),
            (Some(AFTER_LATEST), None) => (Point::Latest, Part::Nothing),
            (Some(FROM_EARLIEST), None) => (Point::Earliest, Part::AddedRows),
            (Some(FROM_ID), Some(start @ Point::Id(_)))
            | (None | Some(FROM_TIME), Some(start @ Point::Since(_))) => (start, Part::AddedRows),
            (None, Some(start)) => (start, Part::Nothing),
            (Some(FROM_ID), _) => return Err(format!("{FROM_ID} needs 'start-snapshot-id'")),
            (Some(FROM_TIME), _) => {
                return Err(format!("{FROM_TIME} needs 'start-snapshot-timestamp'"));
            }
            (Some(other), _) => return Err(format!("{other} excludes the options 'start-*'")),
        };
        Ok(Self {
            start,
            part,
            end: (!is_stream).then(|| end.unwrap_or(at)),
            branch,
            skips_overwrites: options.flag(SKIP_OVERWRITES, false)?,
        })
    }

    /// Whether reading ends.
    pub fn is_bounded(&self) -> bool {
        self.end.is_some()
    }
}
