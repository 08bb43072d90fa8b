//! Shows a chain the newest records of a partition before it goes on with the next ones.

use std::rc::Rc;

use thalweg_model::batch::StoredBatch;
use thalweg_model::{Offset, Timestamp};
use thalweg_replica::{Isolation, OffsetTarget};
use thalweg_smartmodule_host::{Item, LookBack, Session};

use super::Writer;
use crate::cluster::TopicRoute;
use crate::partition::scan::ScanError;
use crate::records::read::ReadError;
use crate::records::read::cursor::Cursor;
use crate::transform::threads::ShareId;

/// Bytes that are shown at a time.
const STEP_BYTES: usize = 1 << 20;

/// The session, which has seen what it wants to see.
pub(super) async fn look_back(
    writer: &Rc<Writer>,
    (route, partition): (&Rc<TopicRoute>, i32),
    share: ShareId,
    (session, wanted): (Session, LookBack),
) -> Result<Session, ReadError> {
    let now = writer.clock.now().wall;
    let oldest = wanted.age.map_or(Timestamp::NONE, |age| {
        let age = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
        Timestamp(now.0.saturating_sub(age))
    });
    let from = begin(writer, (route, partition), (wanted, oldest)).await?;
    // What was aborted, before the topic had the chain, may be sent again.
    let cursor = Cursor::new(route, partition, from, Isolation::Committed);
    let mut cursor = cursor.map_err(|error| ReadError::from(ScanError::Refused(error)))?;
    // Also where there is nothing: it begins to remember with that.
    let mut session = show(writer, share, session, (Vec::new(), from, oldest)).await?;
    loop {
        let batches = cursor.read(&writer.reader, STEP_BYTES).await?;
        if batches.is_empty() {
            return Ok(session);
        }
        session = show(writer, share, session, (batches, from, oldest)).await?;
    }
}

/// The first record that is wanted.
async fn begin(
    writer: &Rc<Writer>,
    (route, partition): (&Rc<TopicRoute>, i32),
    (wanted, oldest): (LookBack, Timestamp),
) -> Result<Offset, ReadError> {
    let group = route.asked(partition);
    let group = group.map_err(|error| ReadError::from(ScanError::Refused(error)))?;
    let marks = writer.partitions.marks(group, None)?;
    let records = match wanted.last {
        // With an age alone, as many as are young enough.
        0 if wanted.age.is_some() => i64::MAX,
        last => i64::try_from(last).unwrap_or(i64::MAX),
    };
    let newest = marks.high_watermark.value().saturating_sub(records);
    let mut from = marks.log_start.max(Offset::new(newest.max(0)));
    if wanted.age.is_some() {
        let target = OffsetTarget::Timestamp(oldest);
        let isolation = Isolation::Uncommitted;
        let found = writer
            .reader
            .find_offset(group, target, isolation, None)
            .await?;
        from = from.max(found.map_or(marks.high_watermark, |found| found.offset));
    }
    Ok(from)
}

/// Has a thread show the records of some batches.
async fn show(
    writer: &Rc<Writer>,
    share: ShareId,
    mut session: Session,
    (batches, from, oldest): (Vec<StoredBatch>, Offset, Timestamp),
) -> Result<Session, ReadError> {
    let marks = session.bad_marks();
    let shown = writer.transforms.threads().run(share, marks, move || {
        let unpacked: Result<Vec<_>, _> = batches.iter().map(StoredBatch::unpack).collect();
        let unpacked = unpacked.map_err(|_damaged| ScanError::Unreadable)?;
        let mut items = Vec::new();
        for record in unpacked.iter().flat_map(|batch| batch.records()) {
            let record = record.map_err(|_damaged| ScanError::Unreadable)?;
            if record.offset >= from && record.timestamp >= oldest {
                items.push(Item::new(0, &record));
            }
        }
        session.look_back(&items)?;
        Ok::<_, ReadError>(session)
    });
    shown.await.ok_or(ReadError::Thread)?
}
