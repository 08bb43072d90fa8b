//! Authorization of every listener, and of every Fluvio request. Fluvio clients are
//! `User:ANONYMOUS`.

use std::collections::BTreeSet;

use thalweg_model::acl::Operation::{All, Alter, Create, Delete, Describe, Read, Write};
use thalweg_wire::fluvio::admin::{self, CreateHead, List, Status, Typed, UpdateTopic, Watch};
use thalweg_wire::fluvio::api::{ADMIN_APIS, API_VERSIONS, DATA_APIS, admin_key, data_key};
use thalweg_wire::fluvio::objects::{Kind, SmartModuleSpec, TableFormatSpec, TopicSpec};
use thalweg_wire::fluvio::{ErrorCode, Field, data, encode};

use super::fill::s;
use super::{Permission, SecuredBroker, cluster, group, module, topic};
use crate::fluvio::{ADMIN_VERSION, DATA_VERSION, Fluvio, records};
use crate::module_cache;
use crate::trio::free_port;

const ANONYMOUS: &str = "ANONYMOUS";

#[test]
fn every_listener_is_classified() {
    // The Kafka listeners are tested in `requests`, and the controller listener in `peers`.
    let classified = [
        "thalweg.fluvio.admin.listener",
        "thalweg.fluvio.advertised.listener",
        "thalweg.fluvio.data.listener",
        // The routes of these two are in `http` and `registry`. Metrics and probes have no
        // authorization.
        "thalweg.http.listeners",
        "thalweg.metrics.listener",
    ];
    let words = include_str!("../../../../docs/reference/configuration.md").split('`');
    let listeners = words.filter(|word| word.starts_with("thalweg.") && word.contains("listener"));
    assert_eq!(listeners.collect::<BTreeSet<_>>(), classified.into());
}

/// One Fluvio listener, and the requests that have a row.
struct Listener {
    node: SecuredBroker,
    port: u16,
    classified: BTreeSet<u16>,
}

impl Listener {
    fn start(wanted: &str) -> Self {
        let port = free_port();
        let [admin, data] = ["admin", "data"].map(|name| {
            let port = if name == wanted { port } else { free_port() };
            format!("thalweg.fluvio.{name}.listener=127.0.0.1:{port}")
        });
        let node = SecuredBroker::start(&[&admin, &data]);
        node.create("secret", &[]);
        Self {
            node,
            port,
            classified: [API_VERSIONS].into(),
        }
    }

    fn row(&mut self, key: u16, rights: &[Permission], is_allowed: impl Fn(&mut Fluvio) -> bool) {
        self.classified.insert(key);
        for missing in rights.iter().map(Some).chain([None]) {
            let granted = rights.iter().filter(|right| Some(*right) != missing);
            self.node
                .grant(ANONYMOUS, &granted.copied().collect::<Vec<_>>());
            let allowed = is_allowed(&mut Fluvio::connect(self.port));
            assert_eq!(
                allowed,
                missing.is_none(),
                "{key} {rights:?} without {missing:?}"
            );
        }
    }

    fn change(&mut self, key: u16, kind: Kind, body: &impl Field, right: Permission) {
        self.row(key, &[right], |client| {
            let status: Status = client.call(key, ADMIN_VERSION, &typed(kind, body));
            status.error != ErrorCode::PermissionDenied
        });
    }

    fn data<F: Field + std::fmt::Debug>(
        &mut self,
        key: u16,
        request: &impl Field,
        rights: &[Permission],
    ) {
        self.row(key, rights, |client| {
            let response: F = client.call(key, DATA_VERSION, request);
            !format!("{response:?}").contains("PermissionDenied")
        });
    }
}

pub(super) fn typed(kind: Kind, body: &impl Field) -> Typed {
    Typed {
        label: kind.label().into(),
        body: encode(body, ADMIN_VERSION).unwrap(),
    }
}

fn names_secret(response: &Typed) -> bool {
    String::from_utf8_lossy(&response.body).contains("secret")
}

#[test]
fn every_fluvio_admin_request_needs_its_rights() {
    use admin_key::{CREATE, DELETE, LIST, UPDATE, WATCH};
    let mut listener = Listener::start("admin");
    module_cache::share(&listener.node.broker, &["filter.wasm.gz"]);
    let head = || CreateHead {
        name: s("secret"),
        ..Default::default()
    };
    let formats = topic(All, "__fluvio_table_formats");
    let spec = SmartModuleSpec {
        wasm: module(),
        ..Default::default()
    };

    listener.change(
        CREATE,
        Kind::Topic,
        &(head(), TopicSpec::default()),
        topic(Create, "secret"),
    );
    listener.change(CREATE, Kind::SmartModule, &(head(), spec), cluster(Alter));
    listener.change(
        CREATE,
        Kind::TableFormat,
        &(head(), TableFormatSpec::default()),
        formats,
    );

    for (kind, right) in [
        (Kind::Topic, topic(Describe, "secret")),
        (Kind::Partition, topic(Describe, "secret")),
        (Kind::SmartModule, cluster(Describe)),
        (Kind::TableFormat, formats),
    ] {
        let list = |summary| {
            (
                LIST,
                typed(
                    kind,
                    &List {
                        summary,
                        ..List::default()
                    },
                ),
            )
        };
        let watch = (kind != Kind::TableFormat).then(|| (WATCH, typed(kind, &Watch::default())));
        for (key, request) in [list(true), list(false)].into_iter().chain(watch) {
            listener.row(key, &[right], |client| {
                names_secret(&client.call(key, ADMIN_VERSION, &request))
            });
        }
    }

    for name in ["secret", "absent"] {
        let update = UpdateTopic {
            name: s(name),
            more_partitions: 1,
        };
        listener.change(UPDATE, Kind::Topic, &update, topic(Alter, name));
        let delete = admin::Delete {
            name: s(name),
            force: false,
        };
        listener.change(DELETE, Kind::Topic, &delete, topic(Delete, name));
        listener.change(DELETE, Kind::SmartModule, &delete, cluster(Alter));
        listener.change(DELETE, Kind::TableFormat, &delete, formats);
    }

    assert_eq!(
        listener.classified,
        ADMIN_APIS.iter().map(|api| api.0).collect()
    );
}

#[test]
fn a_fluvio_watch_follows_the_acls_of_its_address() {
    let Listener { node, port, .. } = Listener::start("admin");
    node.grant_at(ANONYMOUS, "127.0.0.2", &[topic(Describe, "secret")]);
    let mut client = Fluvio::connect(port);
    let watch = typed(Kind::Topic, &Watch::default());
    assert!(!names_secret(&client.call(
        admin_key::WATCH,
        ADMIN_VERSION,
        &watch
    )));
    node.grant_at(ANONYMOUS, "127.0.0.1", &[topic(Describe, "secret")]);
    assert!(names_secret(
        &client.receive_response(ADMIN_VERSION).unwrap().1
    ));
}

#[test]
fn every_fluvio_data_request_needs_its_rights() {
    let mut listener = Listener::start("data");
    listener
        .node
        .prepare(&request!(FindCoordinatorRequest { key = s("reader") }), 3);
    listener
        .node
        .prepare(&request!(OffsetFetchRequest { group_id = s("reader") }), 7);

    let produce = &mut data::Produce::default();
    fill! { produce; acks = -1, timeout_ms = 30_000, topics[name = s("secret"), partitions[records = records(&["a"])]] }
    listener.data::<data::Produced>(data_key::PRODUCE, produce, &[topic(Write, "secret")]);

    let offsets = &mut data::FetchOffsets::default();
    fill! { offsets; topics[name = s("secret"), partitions[]] }
    listener.data::<data::FetchedOffsets>(
        data_key::FETCH_OFFSETS,
        offsets,
        &[topic(Describe, "secret")],
    );

    let read = topic(Read, "secret");
    listener.row(data_key::STREAM_FETCH, &[read], |client| {
        !client.stream("secret", 0).records.is_empty()
    });
    // It only lets a stream of the same connection continue.
    listener.classified.insert(data_key::UPDATE_OFFSETS);

    let key = data_key::UPDATE_CONSUMER_OFFSET;
    listener.row(key, &[read, group(Read, "reader")], |client| {
        let update = data::UpdateConsumerOffset {
            offset: 0,
            stream: client.stream("secret", 0).stream,
        };
        let updated: data::ConsumerOffsetUpdated = client.call(key, DATA_VERSION, &update);
        updated.error == ErrorCode::None
    });

    let key = data_key::FETCH_CONSUMER_OFFSETS;
    listener.row(
        key,
        &[topic(Describe, "secret"), group(Describe, "reader")],
        |client| {
            let found: data::ConsumerOffsets =
                client.call(key, DATA_VERSION, &data::FetchConsumerOffsets::default());
            !found.consumers.is_empty()
        },
    );

    let partition = data::PartitionKey {
        topic: s("secret"),
        partition: 0,
    };
    let delete = data::DeleteConsumerOffset {
        partition,
        consumer: s("reader"),
    };
    listener.data::<data::ConsumerOffsetDeleted>(
        data_key::DELETE_CONSUMER_OFFSET,
        &delete,
        &[read, group(Delete, "reader")],
    );

    assert_eq!(
        listener.classified,
        DATA_APIS.iter().map(|api| api.0).collect()
    );
}
