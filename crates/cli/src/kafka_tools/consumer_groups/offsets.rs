//! `kafka-consumer-groups --delete-offsets`, and the partitions that `--topic` names.

use std::collections::BTreeMap;

use thalweg_wire::messages::OffsetDeleteRequest;
use thalweg_wire::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};

use crate::kafka_tools::tables::{line, width};
use crate::kafka_tools::thrown::Thrown;
use crate::kafka_tools::tool::Work;

/// Partitions by topic; none where all of a topic are meant.
pub(super) type Asked = BTreeMap<String, Option<Vec<i32>>>;

/// Reads `topic` and `topic:0,1`.
pub(super) fn asked(texts: &[String]) -> Result<Asked, Thrown> {
    let one = |text: &String| {
        let Some((topic, partitions)) = text.rsplit_once(':') else {
            return Ok((text.clone(), None));
        };
        let numbers = partitions.split(',').map(|part| part.trim().parse::<i32>());
        let numbers: Result<Vec<i32>, _> = numbers.collect();
        let numbers = numbers.map_err(|_wrong| {
            Thrown::argument(format!("Invalid partition ids: {partitions} in {text}"))
        })?;
        Ok((topic.to_owned(), Some(numbers)))
    };
    texts.iter().map(one).collect()
}

/// All partitions of a topic, unless some were named.
pub(super) async fn partitions(
    work: &Work,
    topic: &str,
    named: Option<Vec<i32>>,
) -> Result<Vec<i32>, Thrown> {
    let known = work.session.client.refreshed(topic, false).await?;
    let all = known.partitions.iter().map(|partition| partition.index);
    Ok(named.unwrap_or_else(|| all.collect()))
}

/// Runs the tool.
pub(super) async fn delete(work: &mut Work) -> Result<(), Thrown> {
    let Some(group) = work.options.get("group").map(str::to_owned) else {
        return Err(Thrown::argument(
            "Option [delete-offsets] takes the following options: [topic], [group]",
        ));
    };
    let client = &work.session.client;
    let mut rows: Vec<(String, String, String)> = Vec::new();
    let mut partly = false;
    for (topic, named) in asked(work.options.all("topic"))? {
        let indexes = match partitions(work, &topic, named).await {
            Ok(indexes) => indexes,
            Err(thrown) => {
                rows.push((topic, "-".to_owned(), format!("Error: {thrown}")));
                continue;
            }
        };
        let partition = |index: &i32| OffsetDeleteRequestPartition {
            partition_index: *index,
        };
        let request = OffsetDeleteRequest {
            group_id: group.as_str().into(),
            topics: vec![OffsetDeleteRequestTopic {
                name: topic.as_str().into(),
                partitions: indexes.iter().map(partition).collect(),
            }],
        };
        let coordinator = client.coordinator(&group).await?;
        let answer = client.broker(coordinator).await?.send(&request).await?;
        Thrown::of(answer.error_code, None)?;
        for result in answer.topics.iter().flat_map(|topic| &topic.partitions) {
            let status = match Thrown::of(result.error_code, None) {
                Ok(()) => "Successful".to_owned(),
                Err(thrown) => {
                    partly = true;
                    format!("Error: {thrown}")
                }
            };
            rows.push((topic.clone(), result.partition_index.to_string(), status));
        }
    }
    let mut text = if partly {
        "\nError: Encountered some partition-level error, see the follow-up details.\n".to_owned()
    } else {
        format!("Request succeeded for deleting offsets from group {group}.\n")
    };
    let topics = width(rows.iter().map(|(topic, _, _)| topic.as_str()));
    text.push('\n');
    text.push_str(&line(&[
        ("TOPIC", topics),
        ("PARTITION", 10),
        ("STATUS", 15),
    ]));
    for (topic, partition, status) in &rows {
        text.push_str(&line(&[(topic, topics), (partition, 10), (status, 15)]));
    }
    Ok(work.session.out.bytes(text.as_bytes())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_stand_behind_a_colon() {
        let asked = asked(&["a".to_owned(), "b:0,2".to_owned()]).unwrap();
        assert_eq!(asked["a"], None);
        assert_eq!(asked["b"], Some(vec![0, 2]));
        assert!(super::asked(&["b:x".to_owned()]).is_err());
    }
}
