//! The variables with which Bitnami's image requires client certificates.

use thalweg_metadata::start::setting_of;

/// Gives these variables the names of their settings. As in that image, a variable that already has
/// such a name wins.
pub(super) fn rename(environment: &mut [(String, String)]) {
    let given = environment
        .iter()
        .filter(|(_, value)| !value.trim().is_empty());
    let given: Vec<String> = given.filter_map(|(name, _)| setting_of(name)).collect();
    for (name, value) in environment {
        if let Some(renamed) = kafka_name(name)
            && setting_of(&renamed).is_some_and(|key| !given.contains(&key))
            && !value.trim().is_empty()
        {
            *name = renamed;
        }
    }
}

fn kafka_name(variable: &str) -> Option<String> {
    Some(match variable.strip_prefix("KAFKA_TLS_")? {
        "CLIENT_AUTH" => "KAFKA_SSL_CLIENT_AUTH".to_owned(),
        "TRUSTSTORE_FILE" => "KAFKA_SSL_TRUSTSTORE_LOCATION".to_owned(),
        other => {
            let listener = other.strip_suffix("_CLIENT_AUTH")?.replace('_', "__");
            format!("KAFKA_LISTENER_NAME_{listener}_SSL_CLIENT_AUTH")
        }
    })
}
