//! `thalweg acl allow` and `thalweg acl deny`.

use clap::Args;
use thalweg_metadata::acl::Acl;
use thalweg_model::acl::{Operation, Permission};
use thalweg_wire::Str;
use thalweg_wire::messages::CreateAclsRequest;
use thalweg_wire::messages::create_acls_request::AclCreation;

use super::principal;
use super::resource::ResourceArgs;
use crate::client::check_text;
use crate::failure::Failure;
use crate::session::Session;

/// Arguments of `thalweg acl allow` and `thalweg acl deny`.
#[derive(Args, Debug)]
pub(crate) struct SetArgs {
    /// Principal: a user name, or * for all users
    user: String,
    /// Operations, separated by commas: read, write, create, delete, alter, describe,
    /// describe-configs, alter-configs, cluster-action, idempotent-write or all
    #[arg(required = true, value_delimiter = ',', value_parser = operation)]
    operations: Vec<Operation>,
    #[command(flatten)]
    on: ResourceArgs,
    /// Only for clients at this IP address, or in a range such as 10.0.0.0/8
    #[arg(
        long,
        value_name = "ADDRESS",
        default_value = "*",
        hide_default_value = true
    )]
    host: String,
}

pub(crate) fn operation(text: &str) -> Result<Operation, String> {
    let wanted = text.to_ascii_uppercase().replace(['-', '_'], "");
    let mut all = Operation::ALL.iter().copied();
    let found = all.find(|operation| operation.name().replace('_', "") == wanted);
    found.ok_or_else(|| "unknown ACL operation".to_owned())
}

pub(crate) async fn execute(
    session: &mut Session,
    args: SetArgs,
    permission: Permission,
) -> Result<(), Failure> {
    let Some((resource, name)) = args.on.resource() else {
        return Err(Failure::new("cannot create an ACL without a resource")
            .fix("add --topic, --group, --transactional-id or --cluster"));
    };
    for &operation in &args.operations {
        let acl = Acl {
            resource,
            pattern: args.on.pattern(),
            name: name.as_str().into(),
            principal: principal(&args.user).into(),
            host: args.host.as_str().into(),
            operation,
            permission,
        };
        let checked = acl.check_can_match();
        checked.map_err(|flaw| Failure::new("cannot create the ACL").why(flaw.to_string()))?;
    }

    let creation = |operation: &Operation| AclCreation {
        resource_type: resource.number(),
        resource_name: Str::from(name.as_str()),
        resource_pattern_type: args.on.pattern().number(),
        principal: Str::from(principal(&args.user).as_str()),
        host: Str::from(args.host.as_str()),
        operation: operation.number(),
        permission_type: permission.number(),
    };
    let request = CreateAclsRequest {
        creations: args.operations.iter().map(creation).collect(),
    };

    for result in session.client.send(&request).await?.results {
        let subject = format!("cannot create an ACL for '{}'", args.user);
        check_text(result.error_code, result.error_message.as_ref(), &subject)?;
    }

    let permission_name = match permission {
        Permission::Allow => "ALLOW",
        Permission::Deny => "DENY",
    };
    let operations: Vec<String> = args
        .operations
        .iter()
        .map(|operation| operation.name().to_ascii_lowercase())
        .collect();
    let operations = operations.join(", ");
    session.out.notice(format!(
        "{permission_name} ACLs added for '{}': {operations}",
        args.user
    ));
    Ok(())
}
