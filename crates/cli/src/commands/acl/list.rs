//! `thalweg acl list`.

use clap::Args;
use serde::Serialize;
use thalweg_model::acl::{Operation, PatternType, Permission, ResourceType};
use thalweg_wire::Str;
use thalweg_wire::messages::DescribeAclsRequest;

use super::principal;
use super::resource::ResourceArgs;
use crate::client::check_text;
use crate::failure::Failure;
use crate::output::Row;
use crate::session::Session;

/// Kafka's filter code that matches any value.
pub(crate) const ANY: i8 = 1;

/// Arguments of `thalweg acl list`.
#[derive(Args, Debug)]
pub(crate) struct ListArgs {
    /// Only ACLs of this principal
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    #[command(flatten)]
    on: ResourceArgs,
}

#[derive(Serialize)]
struct AclRow {
    principal: String,
    host: String,
    permission: &'static str,
    operation: &'static str,
    resource: &'static str,
    name: String,
    pattern: &'static str,
}

impl Row for AclRow {
    const HEADERS: &'static [&'static str] = &[
        "PRINCIPAL",
        "HOST",
        "PERMISSION",
        "OPERATION",
        "RESOURCE",
        "NAME",
    ];

    fn cells(&self) -> Vec<String> {
        let name = if self.pattern == PatternType::Prefixed.name() {
            format!("{}…", self.name)
        } else {
            self.name.clone()
        };
        vec![
            self.principal.clone(),
            self.host.clone(),
            self.permission.to_ascii_lowercase(),
            self.operation.to_ascii_lowercase(),
            self.resource.to_ascii_lowercase(),
            name,
        ]
    }
}

pub(crate) async fn execute(session: &mut Session, args: ListArgs) -> Result<(), Failure> {
    let target = args.on.resource();
    let pattern = args.on.pattern();
    let only_prefixed = pattern == PatternType::Prefixed;
    let request = DescribeAclsRequest {
        resource_type_filter: target.as_ref().map_or(ANY, |(kind, _)| kind.number()),
        resource_name_filter: target.map(|(_, name)| Str::from(name.as_str())),
        pattern_type_filter: if only_prefixed { pattern.number() } else { ANY },
        principal_filter: args.user.map(|user| Str::from(principal(&user).as_str())),
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    };

    let response = session.client.send(&request).await?;
    let subject = "cannot list ACLs";
    check_text(
        response.error_code,
        response.error_message.as_ref(),
        subject,
    )?;

    let mut acls = Vec::new();
    for resource in response.resources {
        let kind = ResourceType::numbered(resource.resource_type);
        let pattern = PatternType::numbered(resource.pattern_type);
        for acl in resource.acls {
            let permission = Permission::numbered(acl.permission_type);
            let operation = Operation::numbered(acl.operation);
            acls.push(AclRow {
                principal: acl.principal.into(),
                host: acl.host.into(),
                permission: permission.map_or("UNKNOWN", Permission::name),
                operation: operation.map_or("UNKNOWN", Operation::name),
                resource: kind.map_or("UNKNOWN", ResourceType::name),
                name: resource.resource_name.clone().into(),
                pattern: pattern.map_or("UNKNOWN", PatternType::name),
            });
        }
    }

    session.out.rows(&acls)?;
    if acls.is_empty() {
        session.out.notice("no matching ACLs");
    }
    Ok(())
}
