//! What members of share groups say of records that they have, as ShareFetch and ShareAcknowledge carry it.

use std::rc::Rc;

use thalweg_coordinator::share::{Acknowledgement, ShareKey, Verdict};
use thalweg_model::{ErrorCode, Uuid};

use crate::config::shares::ShareSettings;
use crate::kafka::KafkaApi;
use crate::shares::SessionKey;
use crate::task::spawn_local;

/// Verdicts about one partition: the first offset, the last one, and numbers of verdicts.
pub(super) type Said = Vec<(i64, i64, Vec<i8>)>;

/// A partition by its topic's id.
pub(super) type Named = (Uuid, i32);

/// Tells the group what a member says of several partitions, of all at once: each answer waits for the disk.
pub(super) async fn take_all(
    kafka: &Rc<KafkaApi>,
    key: &SessionKey,
    (settings, is_renewal): (ShareSettings, bool),
    said: Vec<(Named, Said)>,
) -> Vec<(Named, ErrorCode)> {
    let taken = said.into_iter().map(|(partition, said)| {
        let (kafka, key) = (Rc::clone(kafka), key.clone());
        let taken = spawn_local(async move {
            match words(said, is_renewal) {
                Ok(words) => take(&kafka, &key, partition, (&settings, words)).await,
                Err(error) => error,
            }
        });
        (partition, taken)
    });
    let taken: Vec<_> = taken.collect();
    let mut errors = Vec::with_capacity(taken.len());
    for (partition, taken) in taken {
        // One that ends without an answer has met a fault of ours.
        let error = taken.await.unwrap_or(ErrorCode::UnknownServerError);
        errors.push((partition, error));
    }
    errors
}

async fn take(
    kafka: &Rc<KafkaApi>,
    (group, member): &SessionKey,
    (topic, partition): Named,
    (settings, words): (&ShareSettings, Vec<Acknowledgement>),
) -> ErrorCode {
    let renews = |of: &Acknowledgement| of.verdicts.contains(&Verdict::Renew);
    if !settings.may_renew && words.iter().any(renews) {
        return ErrorCode::InvalidRecordState;
    }
    let key = ShareKey {
        group: group.clone(),
        topic,
        partition,
    };
    let taken = kafka
        .shares
        .acknowledge_shared(&key, member, (settings, &words));
    taken.await.err().unwrap_or(ErrorCode::None)
}

/// Checks what was said: offsets in their order, with one verdict for all or one for each.
fn words(said: Said, is_renewal: bool) -> Result<Vec<Acknowledgement>, ErrorCode> {
    let mut words = Vec::with_capacity(said.len());
    let mut after = 0;
    for (first, last, numbers) in said {
        let count = last.checked_sub(first).and_then(|of| of.checked_add(1));
        let count = count.and_then(|count| usize::try_from(count).ok());
        let is_complete = numbers.len() == 1 || Some(numbers.len()) == count;
        if first < after || last < first || !is_complete {
            return Err(ErrorCode::InvalidRequest);
        }
        after = last.saturating_add(1);
        let verdicts = numbers.into_iter().map(|number| match number {
            0 => Ok(Verdict::Gap),
            1 => Ok(Verdict::Accept),
            2 => Ok(Verdict::Release),
            3 => Ok(Verdict::Reject),
            4 if is_renewal => Ok(Verdict::Renew),
            _ => Err(ErrorCode::InvalidRequest),
        });
        words.push(Acknowledgement {
            first,
            last,
            verdicts: verdicts.collect::<Result<_, _>>()?,
        });
    }
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_makes_no_sense_is_refused() {
        let all = |said: Said| words(said, true).map(|words| words.len());
        assert_eq!(all(vec![(0, 4, vec![1]), (5, 6, vec![2, 3])]), Ok(2));
        let senseless = [
            vec![(0, 4, vec![1, 1])],
            vec![(4, 0, vec![1])],
            vec![(0, 4, vec![1]), (4, 5, vec![1])],
            vec![(0, 4, vec![5])],
            vec![(0, 4, Vec::new())],
            vec![(-1, 4, vec![1])],
            vec![(0, i64::MAX, vec![1, 1])],
        ];
        for said in senseless {
            assert_eq!(
                all(said.clone()),
                Err(ErrorCode::InvalidRequest),
                "{said:?}"
            );
        }
        let renewed = words(vec![(0, 0, vec![4])], false);
        assert!(renewed.is_err());
    }
}
