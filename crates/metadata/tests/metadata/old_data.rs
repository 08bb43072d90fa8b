//! A log that mixes the records of data format 6 with their old form.

use proptest::prelude::*;
use thalweg_metadata::image::Intent;
use thalweg_metadata::record::{
    FORMAT, FactorWanted, FeatureLevelSet, FormatRaised, IntentSet, NodeGivenUp, PinsSet,
    TableEntry, TableEntrySet, TopicCreated, TopicRemoved,
};
use thalweg_metadata::{MetadataImage, MetadataRecord as R};
use thalweg_model::{BrokerId, PartitionIndex, TopicPartition, Uuid};

fn topic() -> Uuid {
    Uuid::from_random([1; 16])
}

/// Applies records that have been stored and read again.
fn apply(image: &MetadataImage, records: &[R]) -> MetadataImage {
    let reread = |record: &R| R::decode(&record.encode().unwrap()).unwrap();
    image
        .apply(&Vec::from_iter(records.iter().map(reread)))
        .unwrap()
        .0
}

fn with_topic() -> MetadataImage {
    let (name, id) = ("a.b".into(), topic());
    apply(
        &MetadataImage::default(),
        &[R::TopicCreated(TopicCreated { name, id })],
    )
}

fn partition(index: i32) -> TopicPartition {
    TopicPartition {
        topic: topic(),
        partition: PartitionIndex(index),
    }
}

fn record() -> impl Strategy<Value = R> {
    let indexes = prop::collection::vec((0..35).prop_map(PartitionIndex), 0..9);
    let numbers = (
        0..10_usize,
        0..3,
        1..4_i16,
        any::<bool>(),
        any::<bool>(),
        indexes,
    );
    numbers.prop_map(|(kind, index, number, flag, is_set, partitions)| {
        let (node, partition) = (BrokerId(index), partition(index));
        let intents = [
            Intent::RepairByDefault,
            Intent::Rebalance {
                replicas_min: number,
            },
            Intent::Drain {
                node,
                may_shrink: flag,
            },
            Intent::Maintenance {
                node,
                until_restart: flag,
            },
            Intent::Move {
                partition,
                stamp: number,
            },
            Intent::AddReplicas {
                partition,
                stamp: number,
            },
        ];
        let entries = [
            TableEntry::Definition,
            TableEntry::State,
            TableEntry::Inputs,
        ];
        match kind {
            6 => R::PinsSet(PinsSet {
                topic: topic(),
                partitions,
                is_pinned: is_set,
            }),
            7 => R::NodeGivenUp(NodeGivenUp {
                node,
                is_given_up: is_set,
            }),
            8 => R::TableEntrySet(TableEntrySet {
                topic: topic(),
                entry: entries[usize::try_from(index).unwrap()],
                value: if is_set {
                    number.to_string().into()
                } else {
                    "".into()
                },
            }),
            9 => R::FactorWanted(FactorWanted {
                topic: topic(),
                factor: number,
            }),
            _ => R::IntentSet(IntentSet {
                intent: intents[kind],
                is_stored: is_set,
            }),
        }
    })
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn both_forms_make_the_same_image_in_any_mix(
        batches in prop::collection::vec((prop::collection::vec(record(), 1..5), any::<bool>()), 0..30),
    ) {
        let (mut typed, mut mixed) = (with_topic(), with_topic());
        for (records, is_old) in batches {
            typed = apply(&typed, &records);
            let written = if is_old { mixed.to_old_form(records) } else { records };
            prop_assert!(!(is_old && written.iter().any(R::has_old_form)));
            mixed = apply(&mixed, &written);
            prop_assert_eq!(&mixed, &typed);
        }

        let snapshot = mixed.to_records();
        prop_assert!(!snapshot.iter().any(R::has_old_form));
        prop_assert_eq!(&apply(&MetadataImage::default(), &snapshot), &mixed);

        let raised = apply(&mixed, &[R::FormatRaised(FormatRaised { format: FORMAT })]);
        let snapshot = raised.to_records();
        let is_old = |it: &R| matches!(it, R::FeatureLevelSet(_) | R::ConfigSet(_));
        prop_assert!(!snapshot.iter().any(is_old));
        prop_assert_eq!(&apply(&MetadataImage::default(), &snapshot), &raised);

        let deleted = apply(&raised, &[R::TopicRemoved(TopicRemoved { id: topic() })]);
        let is_of_topic = |it: &R| matches!(it, R::PinsSet(_) | R::TableEntrySet(_) | R::FactorWanted(_));
        prop_assert!(!deleted.to_records().iter().any(is_of_topic));
    }
}

#[test]
fn a_level_has_the_pins_of_fifteen_partitions() {
    let level = R::FeatureLevelSet(FeatureLevelSet {
        name: format!("thalweg.pinned.{}.1", topic()).into(),
        level: 0x4001,
    });
    let image = apply(&with_topic(), std::slice::from_ref(&level));
    let pinned = (0..45).filter(|&index| image.is_pinned(partition(index)));
    assert_eq!(Vec::from_iter(pinned), [15, 29]);
    assert!(image.to_records().contains(&level));
}
