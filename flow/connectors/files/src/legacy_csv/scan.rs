//! Reads the file once, and continues after a restart if it is unchanged.

use flate2::Crc;
use flow_connector_api::table::{Availability, Intake, Source};
use flow_model::{Row, Value};
use flow_plan::Table;
use flow_state::epoch::Epoch;
use flow_state::{Checkpoints, Error, Result};
use serde::{Deserialize, Serialize};

use super::LegacyCsv;

const PARTITION: &str = "file";
const CHUNK_ROWS: usize = 512;

/// The checkpoint of a scan: the file's checksum, and the number of rows read.
#[derive(Serialize, Deserialize)]
struct Progress {
    /// The CRC of the whole file.
    checksum: u32,
    rows: usize,
}

/// The bounded source that reads a legacy CSV table.
pub(crate) struct CsvScan {
    name: String,
    unread: std::iter::Skip<std::vec::IntoIter<Vec<Value>>>,
    progress: Progress,
    has_advanced: bool,
    checkpoint_key: Vec<u8>,
}

impl CsvScan {
    pub(crate) fn open(table: &Table, checkpoints: &Checkpoints) -> Result<Self> {
        let file = LegacyCsv::parse(table)?;
        let (text, mut crc) = (file.read()?, Crc::new());
        crc.update(text.as_bytes());

        let checksum = crc.sum();
        let progress = checkpoints
            .get(PARTITION)?
            .unwrap_or(Progress { checksum, rows: 0 });
        if progress.checksum != checksum {
            let cause = "it has changed since the job read it; start over with --reset";
            return Err(Error::file("read", &file.path)(cause));
        }
        Ok(Self {
            name: table.name.clone(),
            unread: file.rows(&text)?.into_iter().skip(progress.rows),
            progress,
            has_advanced: false,
            checkpoint_key: checkpoints.key(PARTITION),
        })
    }
}

impl Source for CsvScan {
    fn refresh(&mut self) -> Result<usize> {
        Ok(1)
    }

    fn partition_name(&self, _: usize) -> &str {
        PARTITION
    }

    fn availability(&self, _: usize) -> Availability {
        match self.unread.len() {
            0 => Availability::Finished,
            _ => Availability::Ready,
        }
    }

    fn read(&mut self, _: usize, intake: &mut dyn Intake) -> Result<()> {
        let rows = Vec::from_iter(self.unread.by_ref().take(CHUNK_ROWS).map(Row::insert));
        self.progress.rows += rows.len();
        self.has_advanced = true;
        intake
            .push(rows)
            .map_err(|error| error.locate(|_| format!("a row of table `{}`", self.name)))
    }

    fn checkpoint(&mut self, epoch: &mut Epoch) -> Result<()> {
        if std::mem::take(&mut self.has_advanced) {
            epoch.checkpoint(self.checkpoint_key.clone(), &self.progress);
        }
        Ok(())
    }
}
