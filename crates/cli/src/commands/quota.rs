//! `thalweg quota`: client quotas (KIP-546).

use clap::{Args, Subcommand};
use serde::Serialize;
use thalweg_wire::Str;
use thalweg_wire::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use thalweg_wire::messages::describe_client_quotas_request::ComponentData;
use thalweg_wire::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use super::quantity;
use crate::client::{Client, check_text};
use crate::failure::Failure;
use crate::key_value::key_value;
use crate::output::{FormatArgs, Row};
use crate::session::Session;

/// How a default entity is listed. It is accepted as a name too.
pub(super) const DEFAULT: &str = "<default>";

/// Arguments of `thalweg quota`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  thalweg quota set --user alice producer_byte_rate=10MiB consumer_byte_rate=20MiB
  thalweg quota set --default-client-id consumer_byte_rate=1MiB
  thalweg quota set --user alice request_percentage=25 controller_mutation_rate=10
  thalweg quota set --ip 10.0.0.7 connection_creation_rate=20
  thalweg quota delete --user alice producer_byte_rate")]
pub(crate) struct QuotaArgs {
    #[command(flatten)]
    format: FormatArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// List all quotas, or those of a user, client ID or IP address
    #[command(visible_alias = "ls")]
    List(EntityArgs),
    /// Set quotas for a user, a client ID, the combination of both, or an IP address
    Set {
        #[command(flatten)]
        entity: EntityArgs,
        /// Keys: producer_byte_rate, consumer_byte_rate, request_percentage,
        /// controller_mutation_rate; for IP addresses connection_creation_rate
        #[arg(required = true, value_name = "KEY=VALUE", value_parser = limit)]
        limits: Vec<(String, f64)>,
    },
    /// Delete quotas of a user, a client ID, the combination of both, or an IP address
    #[command(visible_alias = "rm")]
    Delete {
        #[command(flatten)]
        entity: EntityArgs,
        /// Quota keys [default: all]
        keys: Vec<String>,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

const CLIENT_FLAGS: [&str; 4] = ["user", "default_user", "client_id", "default_client_id"];

#[derive(Args, Debug)]
pub(super) struct EntityArgs {
    /// User name
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// The default for users without a quota of their own
    #[arg(long, conflicts_with = "user")]
    default_user: bool,
    /// Client ID
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// The default for client IDs without a quota of their own
    #[arg(long, conflicts_with = "client_id")]
    default_client_id: bool,
    /// IP address
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = CLIENT_FLAGS)]
    ip: Option<String>,
    /// The default for IP addresses without a quota of their own
    #[arg(long, conflicts_with = "ip", conflicts_with_all = CLIENT_FLAGS)]
    default_ip: bool,
}

/// One part of a quota entity. Without a name it is the default of its type.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Component {
    pub(super) r#type: String,
    pub(super) name: Option<String>,
}

impl EntityArgs {
    /// The entity with a user, a client id and an address, each of which may be [`DEFAULT`].
    #[cfg(feature = "yaml")]
    pub(super) fn named([user, client_id, ip]: [Option<String>; 3]) -> Vec<Component> {
        let entity = Self {
            user,
            default_user: false,
            client_id,
            default_client_id: false,
            ip,
            default_ip: false,
        };
        entity.components()
    }

    fn components(self) -> Vec<Component> {
        // ACLs name principals and quotas name users: a quota for `User:alice` would never apply.
        let user = self
            .user
            .map(|name| name.strip_prefix("User:").unwrap_or(&name).to_owned());
        [
            ("user", user, self.default_user),
            ("client-id", self.client_id, self.default_client_id),
            ("ip", self.ip, self.default_ip),
        ]
        .into_iter()
        .filter(|(_, name, is_default)| name.is_some() || *is_default)
        .map(|(kind, name, _)| Component {
            r#type: kind.to_owned(),
            name: name.filter(|name| name != DEFAULT),
        })
        .collect()
    }

    fn required(self) -> Result<Vec<Component>, Failure> {
        let entity = self.components();
        if entity.is_empty() {
            return Err(Failure::new("no quota entity is given")
                .fix("pass --user, --default-user, --client-id, --default-client-id, --ip or --default-ip"));
        }
        Ok(entity)
    }
}

pub(super) fn label(entity: &[Component]) -> String {
    let part = |part: &Component| {
        format!(
            "{}={}",
            part.r#type,
            part.name.as_deref().unwrap_or(DEFAULT)
        )
    };
    entity.iter().map(part).collect::<Vec<_>>().join(",")
}

#[derive(Serialize)]
pub(super) struct Quota {
    pub(super) entity: Vec<Component>,
    pub(super) key: String,
    pub(super) value: f64,
}

impl Row for Quota {
    const HEADERS: &'static [&'static str] = &["ENTITY", "QUOTA", "VALUE"];

    fn cells(&self) -> Vec<String> {
        vec![
            label(&self.entity),
            self.key.clone(),
            self.value.to_string(),
        ]
    }
}

pub(super) fn limit(text: &str) -> Result<(String, f64), String> {
    let (key, value) = key_value(text)?;
    let size = quantity::size(value.trim_end_matches("/s")).filter(|_| key.ends_with("_byte_rate"));
    let number = size
        .map(|bytes| bytes.to_string())
        .unwrap_or(value)
        .parse::<f64>()
        .ok();
    let number = number.filter(|number| number.is_finite() && *number > 0.0);
    Ok((
        key,
        number.ok_or("expected a positive number, or a size such as 10MiB")?,
    ))
}

pub(crate) async fn execute(session: &mut Session, args: QuotaArgs) -> Result<(), Failure> {
    let Session { client, out, .. } = session;
    out.set_format(args.format);
    match args.action {
        Action::List(filter) => out.rows_or(
            &describe(client, &filter.components(), false).await?,
            "No quotas found.",
        )?,
        Action::Set { entity, limits } => {
            let entity = entity.required()?;
            let set = |(key, value): (String, f64)| OpData {
                key: key.into(),
                value,
                remove: false,
            };
            alter(
                client,
                &entity,
                limits.into_iter().map(set).collect(),
                false,
            )
            .await?;
            out.notice(format!("quotas of {} updated", label(&entity)));
        }
        Action::Delete { entity, keys, yes } => {
            let entity = entity.required()?;
            let name = label(&entity);
            let mut quotas = describe(client, &entity, true).await?;
            let missing = keys
                .iter()
                .find(|key| !quotas.iter().any(|quota| quota.key == **key));
            if missing.is_some() || quotas.is_empty() {
                let key = missing.map(|key| format!(" '{key}'")).unwrap_or_default();
                return Err(Failure::new(format!("{name} has no quota{key}"))
                    .fix("list the quotas with `thalweg quota list`"));
            }
            quotas.retain(|quota| keys.is_empty() || keys.contains(&quota.key));
            let keys = Vec::from_iter(quotas.iter().map(|it| it.key.as_str())).join(", ");
            out.confirm(yes, &format!("Delete the quotas {keys} of {name}?"))?;
            let remove = |quota: &Quota| OpData {
                key: (&quota.key).into(),
                value: 0.0,
                remove: true,
            };
            alter(client, &entity, quotas.iter().map(remove).collect(), false).await?;
            for quota in quotas {
                out.notice(format!("quota {} of {name} deleted", quota.key));
            }
        }
    }
    Ok(())
}

/// The quotas of entities that have these components and, if `strict`, no others.
pub(super) async fn describe(
    client: &Client,
    filter: &[Component],
    strict: bool,
) -> Result<Vec<Quota>, Failure> {
    const MATCH_EXACT: i8 = 0;
    const MATCH_DEFAULT: i8 = 1;

    let component = |part: &Component| ComponentData {
        entity_type: (&part.r#type).into(),
        match_type: if part.name.is_some() {
            MATCH_EXACT
        } else {
            MATCH_DEFAULT
        },
        r#match: part.name.as_ref().map(Str::from),
    };
    let request = DescribeClientQuotasRequest {
        components: filter.iter().map(component).collect(),
        strict,
    };
    let response = client.send(&request).await?;
    check_text(
        response.error_code,
        response.error_message.as_ref(),
        "cannot describe quotas",
    )?;

    let mut quotas = Vec::new();
    for entry in response.entries.into_iter().flatten() {
        let parts = entry.entity.into_iter().map(|part| Component {
            r#type: part.entity_type.into(),
            name: part.entity_name.map(String::from),
        });
        let mut entity: Vec<_> = parts.collect();
        entity.sort_by_key(|part| part.r#type != "user");
        quotas.extend(entry.values.into_iter().map(|quota| Quota {
            entity: entity.clone(),
            key: quota.key.into(),
            value: quota.value,
        }));
    }

    quotas.sort_by(|a, b| (&a.entity, &a.key).cmp(&(&b.entity, &b.key)));
    Ok(quotas)
}

pub(super) async fn alter(
    client: &Client,
    entity: &[Component],
    ops: Vec<OpData>,
    validate_only: bool,
) -> Result<(), Failure> {
    let component = |part: &Component| EntityData {
        entity_type: (&part.r#type).into(),
        entity_name: part.name.as_ref().map(Str::from),
    };
    let request = AlterClientQuotasRequest {
        entries: vec![EntryData {
            entity: entity.iter().map(component).collect(),
            ops,
        }],
        validate_only,
    };
    let subject = format!("cannot alter the quotas of {}", label(entity));
    for entry in client.send(&request).await?.entries {
        check_text(entry.error_code, entry.error_message.as_ref(), &subject)?;
    }
    Ok(())
}
