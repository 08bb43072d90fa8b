//! One ACL, in the forms of the file and of requests.

use std::collections::BTreeSet;

use serde_json::json;
use thalweg_metadata::acl::AclFlaw;
use thalweg_model::acl::{Operation, PatternType, Permission, ResourceType};
use thalweg_wire::messages::create_acls_request::AclCreation;
use thalweg_wire::messages::delete_acls_request::DeleteAclsFilter;
use thalweg_wire::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};

use super::file::AclEntry;
use crate::client::{Client, check_text};
use crate::commands::acl::{ANY, CLUSTER, operation, principal};
use crate::failure::Failure;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Acl {
    principal: String,
    resource: ResourceType,
    name: String,
    pattern: PatternType,
    host: String,
    pub(super) permission: Permission,
    operation: Operation,
}

impl Acl {
    pub(super) fn of_entry(entry: &AclEntry) -> Result<Vec<Self>, String> {
        let cluster = entry.cluster.then(|| CLUSTER.to_owned());
        let resources = [
            (ResourceType::Topic, &entry.topic),
            (ResourceType::Group, &entry.group),
            (ResourceType::TransactionalId, &entry.transactional_id),
            (ResourceType::DelegationToken, &entry.delegation_token),
            (ResourceType::User, &entry.token_owner),
            (ResourceType::Cluster, &cluster),
        ];
        let named = resources
            .iter()
            .filter_map(|(kind, name)| Some((*kind, name.as_ref()?)));
        let [(resource, name)] = Vec::from_iter(named)[..] else {
            return Err(
                "an ACL needs one of topic, group, transactional-id and cluster".to_owned(),
            );
        };
        let principal = match (&entry.user, &entry.principal) {
            (Some(user), None) if !user.is_empty() => principal(user),
            (None, Some(principal)) if principal.contains(':') => principal.clone(),
            _ => return Err("an ACL needs either a user, or a principal as TYPE:NAME".to_owned()),
        };
        let host = entry.host.as_deref().unwrap_or("*");
        if entry.cluster && entry.prefix {
            return Err("an ACL of the cluster has no prefix".to_owned());
        }
        if entry.allow.is_empty() && entry.deny.is_empty() {
            return Err("an ACL needs operations in allow or deny".to_owned());
        }

        let allowed = entry.allow.iter().map(|it| (Permission::Allow, it));
        let all = allowed.chain(entry.deny.iter().map(|it| (Permission::Deny, it)));
        all.map(|(permission, text)| {
            Ok(Self {
                principal: principal.clone(),
                resource,
                name: name.clone(),
                pattern: if entry.prefix {
                    PatternType::Prefixed
                } else {
                    PatternType::Literal
                },
                host: host.to_owned(),
                permission,
                operation: operation(text).map_err(|cause| format!("{cause} '{text}'"))?,
            })
        })
        .collect()
    }

    pub(super) fn check_can_match(&self) -> Result<(), AclFlaw> {
        let acl = thalweg_metadata::acl::Acl {
            resource: self.resource,
            pattern: self.pattern,
            name: self.name.as_str().into(),
            principal: self.principal.as_str().into(),
            host: self.host.as_str().into(),
            operation: self.operation,
            permission: self.permission,
        };
        acl.check_can_match()
    }

    /// The name of its user, or else its principal.
    pub(super) fn user(&self) -> &str {
        self.principal
            .strip_prefix("User:")
            .unwrap_or(&self.principal)
    }

    /// Its entry in the file.
    pub(super) fn to_yaml(&self) -> String {
        let principal = match self.principal.strip_prefix("User:") {
            Some(user) if !user.starts_with("User:") => format!("user: {}", json!(user)),
            _ => format!("principal: {}", json!(self.principal)),
        };
        let word = |name: &str| name.to_ascii_lowercase().replace('_', "-");
        let resource = match word(self.resource.name()).as_str() {
            "cluster" => "cluster: true".to_owned(),
            "user" => format!("token-owner: {}", json!(self.name)),
            kind => format!("{kind}: {}", json!(self.name)),
        };
        let right = format!(
            "{}: [{}]",
            word(self.permission.name()),
            word(self.operation.name())
        );
        let mut members = vec![principal, right, resource];
        members.extend((self.pattern == PatternType::Prefixed).then(|| "prefix: true".to_owned()));
        members.extend((self.host != "*").then(|| format!("host: {}", json!(self.host))));
        format!("{{{}}}", members.join(", "))
    }

    /// The cluster's ACLs; `None` if it has no authorizer.
    pub(super) async fn read_all(client: &Client) -> Result<Option<BTreeSet<Self>>, Failure> {
        let request = DescribeAclsRequest {
            resource_type_filter: ANY,
            resource_name_filter: None,
            pattern_type_filter: ANY,
            principal_filter: None,
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
        };
        let response = client.send(&request).await?;
        if response.error_code == thalweg_model::ErrorCode::SecurityDisabled.code() {
            return Ok(None);
        }
        check_text(
            response.error_code,
            response.error_message.as_ref(),
            "cannot list ACLs",
        )?;
        let all = response.resources.iter().flat_map(|resource| {
            resource.acls.iter().map(|acl| {
                Some(Self {
                    principal: acl.principal.to_string(),
                    resource: ResourceType::numbered(resource.resource_type)?,
                    name: resource.resource_name.to_string(),
                    pattern: PatternType::numbered(resource.pattern_type)?,
                    host: acl.host.to_string(),
                    permission: Permission::numbered(acl.permission_type)?,
                    operation: Operation::numbered(acl.operation)?,
                })
            })
        });
        let all = all.collect::<Option<_>>().map(Some);
        all.ok_or_else(|| {
            Failure::new("the cluster has a kind of ACL that this release does not know")
        })
    }

    pub(super) async fn create(&self, client: &Client) -> Result<(), Failure> {
        let creations = vec![AclCreation {
            resource_type: self.resource.number(),
            resource_name: (&self.name).into(),
            resource_pattern_type: self.pattern.number(),
            principal: (&self.principal).into(),
            host: (&self.host).into(),
            operation: self.operation.number(),
            permission_type: self.permission.number(),
        }];
        for result in client.send(&CreateAclsRequest { creations }).await?.results {
            check_text(
                result.error_code,
                result.error_message.as_ref(),
                "cannot create an ACL",
            )?;
        }
        Ok(())
    }

    pub(super) async fn delete(&self, client: &Client) -> Result<(), Failure> {
        let filters = vec![DeleteAclsFilter {
            resource_type_filter: self.resource.number(),
            resource_name_filter: Some((&self.name).into()),
            pattern_type_filter: self.pattern.number(),
            principal_filter: Some((&self.principal).into()),
            host_filter: Some((&self.host).into()),
            operation: self.operation.number(),
            permission_type: self.permission.number(),
        }];
        for result in client
            .send(&DeleteAclsRequest { filters })
            .await?
            .filter_results
        {
            check_text(
                result.error_code,
                result.error_message.as_ref(),
                "cannot delete an ACL",
            )?;
        }
        Ok(())
    }
}
