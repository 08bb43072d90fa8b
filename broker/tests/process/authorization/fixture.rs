//! A broker with an authorizer, and the permissions that the tests grant.

use bytes::Bytes;
use thalweg_model::acl::{Operation, ResourceType};
use thalweg_wire::messages::create_acls_request::AclCreation;
use thalweg_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use thalweg_wire::messages::delete_acls_request::DeleteAclsFilter;
use thalweg_wire::messages::{
    CreateAclsRequest, CreateTopicsRequest, DeleteAclsRequest, SaslAuthenticateRequest,
    SaslHandshakeRequest,
};
use thalweg_wire::{Request, Str};

use crate::harness::{Broker, Client};
use crate::secure;

pub(crate) const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// An operation on a resource.
pub(crate) type Permission = (Operation, ResourceType, &'static str);

pub(crate) const fn topic(operation: Operation, name: &'static str) -> Permission {
    (operation, ResourceType::Topic, name)
}

pub(crate) const fn group(operation: Operation, name: &'static str) -> Permission {
    (operation, ResourceType::Group, name)
}

pub(crate) const fn cluster(operation: Operation) -> Permission {
    (operation, ResourceType::Cluster, "kafka-cluster")
}

/// Any SmartModule.
pub(crate) fn module() -> Bytes {
    Bytes::from_static(include_bytes!(
        "../../../../smartmodule-host/tests/modules/filter.wasm.gz"
    ))
}

/// A broker with an authorizer, the super user `admin` and the ordinary user `alice`.
pub(crate) struct SecuredBroker {
    pub(crate) broker: Broker,
    pub(crate) sasl_port: u16,
    _data: tempfile::TempDir,
}

impl SecuredBroker {
    pub(crate) fn start(more: &[&str]) -> Self {
        let data = tempfile::tempdir().unwrap();
        let settings = [
            AUTHORIZER,
            "super.users=User:admin",
            "sasl.enabled.mechanisms=PLAIN",
            "listener.name.sasl_plaintext.plain.sasl.jaas.config=PlainLoginModule required user_admin=pw user_alice=pw;",
            "offsets.topic.num.partitions=1",
            "transaction.state.log.num.partitions=1",
            "share.coordinator.state.topic.num.partitions=1",
        ];
        let (broker, address) =
            secure::start(data.path(), "SASL_PLAINTEXT", &[&settings, more].concat());
        let (_, port) = address.rsplit_once(':').unwrap();
        Self {
            broker,
            sasl_port: port.parse().unwrap(),
            _data: data,
        }
    }

    pub(crate) fn connect(&self, user: &str) -> Client {
        authenticate(self.sasl_port, user, "pw").unwrap()
    }

    pub(crate) fn call<R: Request>(&self, user: &str, request: &R, version: i16) -> R::Response {
        let response = self.connect(user).call(request, version);
        response.unwrap_or_else(|error| {
            panic!("{:?} v{version}: {error}\n{}", R::KEY, self.broker.log())
        })
    }

    /// Creates a topic as the super user.
    pub(crate) fn create(&self, name: &str, configs: &[(&str, &str)]) {
        let response = self.call("admin", &create_request(name, configs), 7);
        assert_eq!(response.topics[0].error_code, 0, "{response:?}");
    }

    /// Replaces all ACLs, so that the user has exactly these permissions.
    pub(crate) fn grant(&self, user: &str, rights: &[Permission]) {
        self.grant_at(user, "*", rights);
    }

    pub(crate) fn grant_at(&self, user: &str, host: &str, rights: &[Permission]) {
        grant_through(self.connect("admin"), user, host, rights);
    }
}

/// A request that deletes every ACL.
pub(crate) fn delete_all_acls() -> DeleteAclsRequest {
    const ANY: i8 = 1;
    let filters = vec![DeleteAclsFilter {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    }];
    DeleteAclsRequest { filters }
}

/// Replaces all ACLs through a super user's connection.
pub(crate) fn grant_through(mut admin: Client, user: &str, host: &str, rights: &[Permission]) {
    const LITERAL: i8 = 3;
    const ALLOW: i8 = 3;
    let deleted = admin.call(&delete_all_acls(), 3).unwrap();
    assert_eq!(deleted.filter_results[0].error_code, 0);
    let creations = rights.iter().map(|&(operation, kind, name)| AclCreation {
        resource_type: kind.number(),
        resource_name: name.into(),
        resource_pattern_type: LITERAL,
        principal: Str::from(format!("User:{user}")),
        host: host.into(),
        operation: operation.number(),
        permission_type: ALLOW,
    });

    let creations = creations.collect();
    let created = admin.call(&CreateAclsRequest { creations }, 3).unwrap();
    assert!(
        created.results.iter().all(|acl| acl.error_code == 0),
        "{created:?}"
    );
}

/// Connects with SASL/PLAIN; `None` if the password is rejected.
pub(crate) fn authenticate(port: u16, user: &str, password: &str) -> Option<Client> {
    let mut client = Client::connect(port).unwrap();
    let mechanism = "PLAIN".into();
    client.call(&SaslHandshakeRequest { mechanism }, 1).unwrap();
    let auth_bytes = Bytes::from(format!("\0{user}\0{password}"));
    let response = client.call(&SaslAuthenticateRequest { auth_bytes }, 2);
    (response.unwrap().error_code == 0).then_some(client)
}

pub(crate) fn create_request(name: &str, configs: &[(&str, &str)]) -> CreateTopicsRequest {
    let configs = configs.iter().map(|&(name, value)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
    });
    CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: name.into(),
            num_partitions: -1,
            replication_factor: -1,
            configs: configs.collect(),
            ..CreatableTopic::default()
        }],
        ..CreateTopicsRequest::default()
    }
}
