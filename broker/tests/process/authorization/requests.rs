//! Authorization of every Kafka request in every version. The test fails if the broker advertises a
//! request that has no row here.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use thalweg_model::acl::Operation::{
    self, All, Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete, Describe,
    DescribeConfigs, DescribeTokens, IdempotentWrite, Read, Write,
};
use thalweg_model::acl::ResourceType;
use thalweg_model::{ErrorCode, Uuid};
use thalweg_wire::messages::streams_group_heartbeat_request::Topology;
use thalweg_wire::{ApiKey, Request, Response};

use super::fill::s;
use super::{Permission, SecuredBroker, cluster, group, module, topic};
use crate::harness::{batch, eventually};
use crate::module_cache;

const DENIALS: [(ResourceType, ErrorCode); 5] = [
    (ResourceType::Topic, ErrorCode::TopicAuthorizationFailed),
    (ResourceType::Group, ErrorCode::GroupAuthorizationFailed),
    (ResourceType::Cluster, ErrorCode::ClusterAuthorizationFailed),
    (
        ResourceType::TransactionalId,
        ErrorCode::TransactionalIdAuthorizationFailed,
    ),
    (
        ResourceType::User,
        ErrorCode::DelegationTokenAuthorizationFailed,
    ),
];

const fn transaction(operation: Operation) -> Permission {
    (operation, ResourceType::TransactionalId, "x")
}

const fn admin(operation: Operation) -> Permission {
    (operation, ResourceType::User, "User:admin")
}

/// Also finds fields such as `partition_error_code`, which [`Response::error_codes`] skips.
fn error_codes(response: &impl Response) -> BTreeSet<i16> {
    let text = format!("{response:?}");
    let values = text.split("error_code: ").skip(1);
    let codes = values.map(|rest| rest.split([',', ' ']).next().unwrap().parse().unwrap());
    codes.filter(|&code| code != 0).collect()
}

/// Sends a request as alice in the given version. Returns the error codes and the response as text.
type Send<'a> = &'a dyn Fn(&SecuredBroker, i16) -> (BTreeSet<i16>, String);

struct Matrix {
    node: SecuredBroker,
    /// The id of the topic `t`.
    id: Uuid,
    served: BTreeMap<i16, RangeInclusive<i16>>,
    classified: BTreeSet<(i16, i16)>,
    failures: Vec<String>,
}

/// Each row has a request, its required permissions and, optionally, a range of versions. If a
/// permission is missing, the request must be denied or, with `shows`, the response must lack that
/// text.
macro_rules! rows {
    ($matrix:ident: $($name:ident $fields:tt needs $rights:tt $(in ($versions:expr))? $(shows $shown:literal)?;)*) => {$(
        let versions = [$($versions,)? 0..=i16::MAX];
        $matrix.row(&request!($name $fields), &$rights, &versions[0], [$(Some($shown),)? None][0]);
    )*};
}

impl Matrix {
    /// A broker with the topic `t`, the group `g`, the transactional id `x`, a module and a
    /// delegation token.
    fn start() -> Self {
        let node = SecuredBroker::start(&[
            "delegation.token.secret.key=k",
            "thalweg.metrics.topic.enable=true",
        ]);
        module_cache::share(&node.broker, &["filter.wasm.gz"]);
        node.prepare(
            &request!(StoreSmartModuleRequest { name = s("m"), module = module() }),
            0,
        );

        node.create("t", &[("cleanup.policy", "compact")]);
        node.create("view", &[("view.source", "t"), ("view.transforms", "m")]);
        node.prepare(&request!(FindCoordinatorRequest { key = s("g") }), 3);
        node.prepare(
            &request!(FindCoordinatorRequest { key = s("x"), key_type = 1 }),
            3,
        );
        node.prepare(&request!(OffsetCommitRequest { group_id = s("g"), topics[name = s("t"), partitions[committed_offset = 4711]] }), 8);
        node.prepare(&request!(InitProducerIdRequest { transactional_id = s("x"), transaction_timeout_ms = 60_000 }), 4);
        node.prepare(
            &request!(CreateDelegationTokenRequest { max_lifetime_ms = -1 }),
            2,
        );

        // The broker advertises Thalweg-specific APIs only to its own client.
        let versions = request!(ApiVersionsRequest { client_software_name = s("thalweg-cli"), client_software_version = s("1") });
        let served = node
            .call("admin", &versions, 3)
            .api_keys
            .into_iter()
            .map(|api| {
                let oldest = ApiKey::from_code(api.api_key).unwrap().spec().min_version;
                (api.api_key, api.min_version.max(oldest)..=api.max_version)
            });
        Self {
            id: node.topic_id("t"),
            served: served.collect(),
            node,
            classified: BTreeSet::new(),
            failures: Vec::new(),
        }
    }

    fn row<R: Request>(
        &mut self,
        request: &R,
        rights: &[Permission],
        versions: &RangeInclusive<i16>,
        shown: Option<&str>,
    ) {
        let served = self.served[&R::KEY.code()].clone();
        let versions: Vec<_> = served
            .filter(|version| versions.contains(version))
            .collect();
        self.classified
            .extend(versions.iter().map(|&version| (R::KEY.code(), version)));
        self.check(rights, &versions, shown, &|node, version| {
            let response = node.call("alice", request, version);
            (error_codes(&response), format!("{response:?}"))
        });
    }

    fn check(
        &mut self,
        rights: &[Permission],
        versions: &[i16],
        shown: Option<&str>,
        send: Send<'_>,
    ) {
        for missing in rights.iter().copied().map(Some).chain([None]) {
            let others = rights
                .iter()
                .copied()
                .filter(|right| Some(*right) != missing);
            let granted: Vec<_> = others
                .chain(missing.into_iter().flat_map(insufficient))
                .collect();
            self.node.grant("alice", &granted);
            for &version in versions {
                let (codes, text) = send(&self.node, version);
                let denied = DENIALS
                    .iter()
                    .filter(|(_, error)| codes.contains(&error.code()));
                let is_expected = match shown {
                    Some(shown) => text.contains(shown) == missing.is_none(),
                    None => denied
                        .map(|(kind, _)| *kind)
                        .eq(missing.map(|(_, kind, _)| kind)),
                };
                if !is_expected {
                    self.failures
                        .push(format!("v{version} without {missing:?}: {text}"));
                }
            }
        }
    }
}

/// The other operations on the resource that do not imply the needed one.
fn insufficient((needed, kind, name): Permission) -> impl Iterator<Item = Permission> {
    let implies = move |other| {
        other == needed
            || needed == Describe && [Read, Write, Delete, Alter].contains(&other)
            || (needed, other) == (DescribeConfigs, AlterConfigs)
    };
    let others = [
        Read,
        Write,
        Create,
        Delete,
        Alter,
        Describe,
        DescribeConfigs,
        AlterConfigs,
    ];
    others
        .into_iter()
        .filter(move |other| !implies(*other))
        .map(move |other| (other, kind, name))
}

impl SecuredBroker {
    /// Sends a request as the super user until it succeeds.
    pub(super) fn prepare<R: Request>(&self, request: &R, version: i16) {
        let call = || self.call("admin", request, version);
        assert!(
            eventually(|| error_codes(&call()).is_empty()),
            "{:?}",
            call()
        );
    }

    pub(super) fn topic_id(&self, topic: &str) -> Uuid {
        let request = request!(MetadataRequest { topics[name = s(topic)] });
        self.call("admin", &request, 12).topics[0].topic_id
    }
}

fn records(matrix: &mut Matrix) {
    let (id, records) = (matrix.id, Some(batch(&[b"a".to_vec()], None)));
    rows! { matrix:
        ProduceRequest { acks = -1, topic_data[name = s("t"), topic_id = id, partition_data[records = records]] }
            needs [topic(Write, "t")];
        FetchRequest { topics[topic = s("t"), topic_id = id, partitions[]] } needs [topic(Read, "t")];
        FetchRequest { only_removals = true, topics[topic = s("t"), topic_id = id, partitions[]] }
            needs [topic(Describe, "t")] in (12..=i16::MAX);
        ListOffsetsRequest { replica_id = -1, topics[name = s("t"), partitions[]] } needs [topic(Describe, "t")];
        DeleteRecordsRequest { topics[name = s("t"), partitions[]] } needs [topic(Delete, "t")];
        OffsetForLeaderEpochRequest { topics[topic = s("t"), partitions[]] } needs [topic(Describe, "t")];
        DescribeProducersRequest { topics[name = s("t"), partition_indexes[]] } needs [topic(Read, "t")];
        DescribeCompactionRequest { topic = s("t"), partitions[] } needs [topic(Describe, "t")] shows "dirty_bytes";
    }
}

fn topics(matrix: &mut Matrix) {
    let (id, view) = (matrix.id, matrix.node.topic_id("view"));
    rows! { matrix:
        MetadataRequest { topics[name = s("t")] } needs [topic(Describe, "t")];
        MetadataRequest { topics = None } needs [topic(Describe, "t")] in (1..=99) shows "\"t\"";
        MetadataRequest { topics[name = s(""), topic_id = id] } needs [topic(Describe, "t")] in (12..=99) shows "\"t\"";
        MetadataRequest { topics[name = s("t"), topic_id = view] } needs [topic(Describe, "t")] in (10..=11);
        MetadataRequest { topics[name = s("t"), topic_id = view] }
            needs [topic(Describe, "view")] in (12..=99) shows "\"view\"";
        DescribeTopicPartitionsRequest { topics[name = s("t")] } needs [topic(Describe, "t")];
        DescribeTopicPartitionsRequest {} needs [topic(Describe, "t")] shows "\"t\"";
        CreateTopicsRequest { topics[name = s("t")] } needs [topic(Create, "t")];
        // The topic is not deleted, because it has a view.
        DeleteTopicsRequest { topic_names = vec![s("t")] } needs [topic(Delete, "t")] in (0..=5);
        DeleteTopicsRequest { topics[topic_id = id] } needs [topic(Delete, "t")] in (6..=99);
        CreatePartitionsRequest { topics[name = s("t")] } needs [topic(Alter, "t")];
        ListConfigResourcesRequest {} needs [cluster(DescribeConfigs)];
    }

    for (number, name, (_, kind, resource)) in [
        (2, "t", topic(All, "t")),
        (4, "1", cluster(All)),
        (8, "1", cluster(All)),
        (16, "c", cluster(All)),
        (32, "g", group(All, "g")),
    ] {
        rows! { matrix:
            DescribeConfigsRequest { resources[resource_type = number, resource_name = s(name)] }
                needs [(DescribeConfigs, kind, resource)];
            AlterConfigsRequest { resources[resource_type = number, resource_name = s(name)] }
                needs [(AlterConfigs, kind, resource)];
            IncrementalAlterConfigsRequest { resources[resource_type = number, resource_name = s(name)] }
                needs [(AlterConfigs, kind, resource)];
        }
    }
}

fn groups(matrix: &mut Matrix) {
    let (id, member, observer) = (matrix.id, group(Read, "g"), group(Describe, "g"));
    let mut topology = Topology::default();
    fill! { topology; subtopologies[
        source_topics = vec![s("a")], repartition_sink_topics = vec![s("b")],
        repartition_source_topics[name = s("c")], state_changelog_topics[name = s("d")]
    ] }
    rows! { matrix:
        FindCoordinatorRequest { key = s("g") } needs [observer] in (0..=3);
        FindCoordinatorRequest { coordinator_keys = vec![s("g")] } needs [observer] in (4..=99);
        ListGroupsRequest {} needs [observer] shows "\"g\"";
        OffsetFetchRequest { group_id = s("g"), topics[name = s("t"), partition_indexes[]] }
            needs [observer, topic(Describe, "t")] in (0..=7);
        OffsetFetchRequest { group_id = s("g"), topics = None }
            needs [observer, topic(Describe, "t")] in (2..=7) shows "4711";
        OffsetFetchRequest { groups[group_id = s("g"), topics[name = s("t"), topic_id = id, partition_indexes[]]] }
            needs [observer, topic(Describe, "t")] in (8..=99);
        OffsetFetchRequest { groups[group_id = s("g"), topics = None], groups[group_id = s("g"), topics = Some(vec![])] }
            needs [observer, topic(Describe, "t")] in (8..=99) shows "offset: 4711";
        OffsetCommitRequest { group_id = s("g"), topics[name = s("t"), topic_id = id, partitions[]] }
            needs [member, topic(Read, "t")];
        OffsetDeleteRequest { group_id = s("g"), topics[name = s("t"), partitions[]] }
            needs [group(Delete, "g"), topic(Read, "t")];
        JoinGroupRequest { group_id = s("g") } needs [member];
        SyncGroupRequest { group_id = s("g") } needs [member];
        HeartbeatRequest { group_id = s("g") } needs [member];
        LeaveGroupRequest { group_id = s("g") } needs [member];
        DescribeGroupsRequest { groups = vec![s("g")] } needs [observer];
        DeleteGroupsRequest { groups_names = vec![s("g")] } needs [group(Delete, "g")];
        ConsumerGroupHeartbeatRequest { group_id = s("g"), subscribed_topic_names = Some(vec![s("t")]) }
            needs [member, topic(Describe, "t")];
        ConsumerGroupDescribeRequest { group_ids = vec![s("g")] } needs [observer];
        StreamsGroupHeartbeatRequest { group_id = s("g"), topology = Some(topology) }
            needs [member, topic(Describe, "a"), topic(Describe, "b"), topic(Describe, "c"), topic(Describe, "d")];
        StreamsGroupDescribeRequest { group_ids = vec![s("g")] } needs [observer];
        StreamsGroupTopologyDescriptionUpdateRequest { group_id = s("g") } needs [member];
    }
}

fn share_groups(matrix: &mut Matrix) {
    let (id, member, observer) = (matrix.id, group(Read, "q"), group(Describe, "q"));
    let name = id.to_string();
    rows! { matrix:
        ShareGroupHeartbeatRequest { group_id = s("q"), member_id = s(&name), subscribed_topic_names = Some(vec![s("t")]) }
            needs [member, topic(Describe, "t")];
        ShareGroupDescribeRequest { group_ids = vec![s("other")] } needs [group(Describe, "other")];
        ShareFetchRequest { group_id = s("q"), member_id = s(&name), max_records = 1, topics[topic_id = id, partitions[]] }
            needs [member, topic(Read, "t")];
        ShareAcknowledgeRequest { group_id = s("q") } needs [member];
        DescribeShareGroupOffsetsRequest { groups[group_id = s("q"), topics[topic_name = s("t"), partitions[]]] }
            needs [observer, topic(Describe, "t")];
        AlterShareGroupOffsetsRequest { group_id = s("q"), topics[topic_name = s("t"), partitions[]] }
            needs [member, topic(Read, "t")];
        DeleteShareGroupOffsetsRequest { group_id = s("q"), topics[topic_name = s("t")] }
            needs [group(Delete, "q"), topic(Read, "t")];
    }

    // Topics are acknowledged within a session.
    let open = request!(ShareFetchRequest { group_id = s("q"), member_id = s(&name) });
    let acknowledge = request!(ShareAcknowledgeRequest {
        group_id = s("q"), member_id = s(&name), share_session_epoch = 1,
        topics[topic_id = id, partitions[acknowledgement_batches[acknowledge_types = vec![1]]]]
    });
    matrix.check(&[member, topic(Read, "t")], &[1], None, &|node, version| {
        let mut alice = node.connect("alice");
        alice.call(&open, version).unwrap();
        let response = alice.call(&acknowledge, version).unwrap();
        (error_codes(&response), format!("{response:?}"))
    });
}

fn transactions(matrix: &mut Matrix) {
    let (id, producer, observer) = (matrix.id, transaction(Write), transaction(Describe));
    rows! { matrix:
        FindCoordinatorRequest { key_type = 1, coordinator_keys = vec![s("x")] } needs [observer] in (4..=99);
        InitProducerIdRequest { transactional_id = s("x") } needs [producer];
        InitProducerIdRequest { transactional_id = None } needs [cluster(IdempotentWrite)];
        AddPartitionsToTxnRequest { v3_and_below_transactional_id = s("x"), v3_and_below_topics[name = s("t"), partitions[]] }
            needs [producer, topic(Write, "t")] in (0..=3);
        AddPartitionsToTxnRequest {} needs [cluster(ClusterAction)] in (4..=99);
        AddOffsetsToTxnRequest { transactional_id = s("x"), group_id = s("g") } needs [producer, group(Read, "g")];
        TxnOffsetCommitRequest { transactional_id = s("x"), group_id = s("g"), topics[name = s("t"), topic_id = id, partitions[]] }
            needs [producer, group(Read, "g"), topic(Read, "t")];
        EndTxnRequest { transactional_id = s("x") } needs [producer];
        WriteTxnMarkersRequest { markers[topics[name = s("t"), partition_indexes[]]] } needs [cluster(Alter)];
        DescribeTransactionsRequest { transactional_ids = vec![s("x")] } needs [observer];
        ListTransactionsRequest {} needs [observer] shows "\"x\"";
    }
}

fn administration(matrix: &mut Matrix) {
    rows! { matrix:
        ApiVersionsRequest {} needs [];
        DescribeClusterRequest {} needs [];
        GetTelemetrySubscriptionsRequest {} needs [];
        PushTelemetryRequest {} needs [];
        DescribeConfigsRequest { resources[resource_type = 16, resource_name = s("m")] } needs [cluster(DescribeConfigs)];
        IncrementalAlterConfigsRequest { resources[resource_type = 16, resource_name = s("m")] } needs [cluster(AlterConfigs)];
        DescribeAclsRequest { resource_type_filter = 1, operation = 1, permission_type = 1 } needs [cluster(Describe)];
        CreateAclsRequest { creations[resource_type = 2, operation = 3, permission_type = 3] } needs [cluster(Alter)];
        DeleteAclsRequest { filters[resource_type_filter = 2, operation = 3, permission_type = 3] } needs [cluster(Alter)];
        DescribeClientQuotasRequest {} needs [cluster(DescribeConfigs)];
        AlterClientQuotasRequest { entries[] } needs [cluster(AlterConfigs)];
        DescribeUserScramCredentialsRequest {} needs [cluster(Describe)];
        AlterUserScramCredentialsRequest { deletions[] } needs [cluster(Alter)];
        DescribeLogDirsRequest { topics = None } needs [cluster(Describe)] shows "\"t\"";
        AlterReplicaLogDirsRequest { dirs[topics[partitions[]]] } needs [cluster(Alter)];
        ElectLeadersRequest { topic_partitions[partitions[]] } needs [cluster(Alter)];
        AlterPartitionReassignmentsRequest {} needs [cluster(Alter)];
        ListPartitionReassignmentsRequest {} needs [cluster(Describe)];
        DescribeQuorumRequest {} needs [cluster(Describe)];
        UnregisterBrokerRequest { broker_id = 9 } needs [cluster(Alter)];
        UnregisterControllerRequest { controller_id = 9 } needs [cluster(Alter)];
        AddRaftVoterRequest {} needs [cluster(Alter)];
        RemoveRaftVoterRequest {} needs [cluster(Alter)];
        UpdateFeaturesRequest {} needs [cluster(Alter)];
        StoreSmartModuleRequest {} needs [cluster(Alter)];
        AlterLinkRequest {} needs [cluster(Alter)];
        DescribeLinksRequest { name = None } needs [cluster(Describe)];
        PushEdgeRecordsRequest { partitions[topic = s("t")] } needs [topic(Write, "t")];
        BindEdgeTopicRequest { edge = s("e"), topic = s("t"), source_id = Uuid::NIL } needs [topic(Write, "e.t")];
        ReleaseEdgeTopicsRequest {} needs [cluster(Alter)];
        DescribeEdgesRequest { edge = None } needs [cluster(Describe)];
        DescribeBalanceRequest {} needs [cluster(Describe)];
        AlterBalanceRequest {} needs [cluster(Alter)];
        DescribeProblemsRequest {} needs [cluster(Describe)];
        CallSchemaRegistryRequest { method = s("GET"), target = s("/subjects/t-value/versions/1") } needs [topic(Describe, "t")] shows "status: 404";
        CallSchemaRegistryRequest { method = s("POST"), target = s("/subjects/t-key/versions"), body = bytes::Bytes::from(r#"{"schema": "\"int\""}"#) }
            needs [topic(Write, "t")] shows "status: 200";
        CallSchemaRegistryRequest { method = s("POST"), target = s("/subjects/t-value"), body = bytes::Bytes::from(r#"{"schema": "\"int\""}"#) }
            needs [topic(Describe, "t")] shows "status: 404";
        CallSchemaRegistryRequest { method = s("DELETE"), target = s("/subjects/t-value") } needs [topic(Delete, "t")] shows "status: 404";
        DeleteSmartModulesRequest { names[] } needs [cluster(Alter)];
        DescribeSmartModulesRequest { names = None } needs [cluster(Describe), topic(Describe, "view")] shows "\"view\"";
        DescribeDelegationTokenRequest { owners = None } needs [admin(DescribeTokens)] shows "\"admin\"";
        CreateDelegationTokenRequest {} needs [] in (0..=2);
        CreateDelegationTokenRequest { owner_principal_type = s("User"), owner_principal_name = s("admin") }
            needs [admin(CreateTokens)] in (3..=99);
        // The token names who may renew it.
        RenewDelegationTokenRequest {} needs [];
        ExpireDelegationTokenRequest {} needs [];
    }
}

#[test]
fn every_request_needs_exactly_its_rights() {
    let mut matrix = Matrix::start();
    for rows in [
        records,
        topics,
        groups,
        share_groups,
        transactions,
        administration,
    ] {
        rows(&mut matrix);
    }
    assert!(matrix.failures.is_empty(), "{}", matrix.failures.join("\n"));

    // Every row sends these two first.
    let authentication = [ApiKey::SaslHandshake, ApiKey::SaslAuthenticate];
    for (code, versions) in matrix.served {
        let key = ApiKey::from_code(code).unwrap();
        for version in versions {
            let is_classified =
                matrix.classified.contains(&(code, version)) || authentication.contains(&key);
            assert!(
                is_classified,
                "add a row for {key:?} v{version} to {}",
                file!()
            );
        }
    }
}

#[test]
fn rights_on_a_view_do_not_change_its_source() {
    let node = SecuredBroker::start(&[]);
    node.create("t", &[]);
    node.create("view", &[("view.source", "t")]);
    let record = || batch(&[b"a".to_vec()], None);
    let mut admin = node.connect("admin");
    assert_eq!(admin.produce("t", 0, record()).unwrap(), (0, 0));
    node.grant("alice", &[topic(All, "view")]);
    assert_ne!(
        node.connect("alice")
            .produce("view", 0, record())
            .unwrap()
            .0,
        0
    );

    let trim = request!(DeleteRecordsRequest { topics[name = s("view"), partitions[offset = 1]] });
    assert!(!error_codes(&node.call("alice", &trim, 2)).is_empty());
    let grow = request!(CreatePartitionsRequest { topics[name = s("view"), count = 2, assignments = None] });
    assert!(!error_codes(&node.call("alice", &grow, 3)).is_empty());
    let delete = request!(DeleteTopicsRequest { topic_names = vec![s("view")] });
    assert!(error_codes(&node.call("alice", &delete, 5)).is_empty());
    assert_eq!(admin.read_all("t", 0).unwrap(), [(0, b"a".to_vec())]);
}
