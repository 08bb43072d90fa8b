//! Quotas, with Kafka's checks and words.

use thalweg_model::ErrorCode;

use super::{Controller, Outcome, Refusal};
use crate::quota::{ADDRESS, CLIENT, CONSUMER_RATE, PRODUCER_RATE, QuotaEntity, Rate, USER};
use crate::record::{MetadataRecord, QuotaSet, Text};

/// What Kafka can bound, and Thalweg cannot.
const NOT_KEPT: [&str; 3] = [
    "request_percentage",
    "controller_mutation_rate",
    "connection_creation_rate",
];

/// Changes of one entity's quotas.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterQuotas {
    /// Whom they are for, as asked: kinds with names.
    pub entity: Vec<(String, Option<String>)>,
    /// What is bounded, and how much; none takes the bound away.
    pub changes: Vec<(String, Option<f64>)>,
}

impl Controller<'_> {
    /// Changes quotas; what became of each entity. Of one that is refused nothing changes.
    #[must_use]
    pub fn alter_quotas(
        &self,
        entities: &[AlterQuotas],
        validate_only: bool,
    ) -> Outcome<Vec<Result<(), Refusal>>> {
        let mut records = Vec::new();
        let reply = entities.iter().map(|altered| {
            let entity = entity(&altered.entity)?;
            for (key, value) in &altered.changes {
                check(key, *value)?;
            }
            let changes = altered.changes.iter().map(|(key, value)| {
                MetadataRecord::QuotaSet(QuotaSet {
                    entity: entity.clone(),
                    key: Text::from(key.as_str()),
                    value: value.map(Rate::new),
                })
            });
            records.extend(changes);
            Ok(())
        });
        let reply = reply.collect();
        if validate_only {
            records.clear();
        }
        Outcome { records, reply }
    }
}

fn invalid<T>(why: String) -> Result<T, Refusal> {
    Err(Refusal::new(ErrorCode::InvalidRequest, why))
}

fn entity(asked: &[(String, Option<String>)]) -> Result<QuotaEntity, Refusal> {
    if asked.is_empty() {
        return invalid("Invalid empty client quota entity".to_owned());
    }
    let mut entity = QuotaEntity::new();
    for (kind, name) in asked {
        if kind == ADDRESS {
            return invalid("IP quotas are not supported".to_owned());
        }
        if ![USER, CLIENT].contains(&kind.as_str()) {
            return invalid(format!("Unhandled client quota entity type: {kind}"));
        }
        if name.as_deref() == Some("") {
            return invalid(format!("Empty {kind} not supported"));
        }
        let name = name.as_deref().map(Text::from);
        if entity.insert(Text::from(kind.as_str()), name).is_some() {
            let why = format!("Invalid client quota entity, duplicate entity entry {kind}");
            return invalid(why);
        }
    }
    Ok(entity)
}

fn check(key: &str, value: Option<f64>) -> Result<(), Refusal> {
    if NOT_KEPT.contains(&key) && value.is_some() {
        return invalid(format!(
            "{key} is not supported; the supported quotas are {PRODUCER_RATE} and {CONSUMER_RATE}"
        ));
    }
    if ![PRODUCER_RATE, CONSUMER_RATE].contains(&key) && !NOT_KEPT.contains(&key) {
        return invalid(format!("Invalid configuration key {key}"));
    }
    match value {
        Some(value) if value <= 0.0 || value.is_nan() => {
            invalid(format!("Quota {key} must be greater than 0"))
        }
        Some(value) if value.fract() != 0.0 => {
            invalid(format!("{key} cannot be a fractional value."))
        }
        Some(_) | None => Ok(()),
    }
}
