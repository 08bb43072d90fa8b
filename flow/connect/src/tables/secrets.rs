//! References to secrets in the options of tables and catalogs.

use flow_model::Options;
use flow_plan::Table;
use flow_state::{Error, Result, secrets};

/// Parts of the names of options and keys that hold a password, a token or a private key.
const CONFIDENTIAL: [&str; 10] = [
    "password",
    "secret",
    "token",
    "credential",
    "user-info",
    "user.info",
    "api-key",
    "keystore.key",
    "ssl.key.pem",
    "authorization",
];
/// The ends of such names that only say where or how to authenticate.
const DESCRIPTIVE: [&str; 8] = [
    "url", "uri", "source", "provider", "class", "enabled", "-ms", ".ms",
];
/// Parts of the names of the other options that only connections use.
const OF_CONNECTION: [&str; 8] = [
    "user",
    "jaas",
    "access-key",
    "access.key",
    "client.id",
    "header.",
    "certificate",
    "-confluent.properties",
];
const ADDRESSES: [&str; 5] = ["url", "uri", "hosts", "hostname", "endpoint"];

/// Whether an option may refer to a secret. All others decide the plan or the needed ACLs, which
/// must be known without the secrets.
fn takes_secret(key: &str) -> bool {
    let key = key.to_lowercase();
    let is_of_login = CONFIDENTIAL
        .iter()
        .chain(&OF_CONNECTION)
        .any(|it| key.contains(it));
    !is_of_column(&key) && (is_of_login || ADDRESSES.iter().any(|it| key.ends_with(it)))
}

/// Whether an option generates the values of a column, which can have any name.
fn is_of_column(key: &str) -> bool {
    key.starts_with("fields.")
}

/// Refuses a reference in an option that takes none.
pub(super) fn check(options: &Options) -> Result<(), String> {
    let mut misplaced = options.iter().filter(|(key, _)| !takes_secret(key));
    match misplaced.find(|(_, value)| !secrets::references(value).is_empty()) {
        Some((key, _)) => Err(format!(
            "option '{key}' cannot refer to a secret; only credentials and the addresses of databases and services can"
        )),
        None => Ok(()),
    }
}

/// Returns the table as its connector opens it. A command may lack secrets that the workers have,
/// and then cannot reach the table.
pub(super) fn resolve(table: &Table, job: &str) -> Result<Table> {
    Ok(Table {
        options: secrets::resolve_all(&table.options, Some(job)).map_err(Error::Interrupted)?,
        ..table.clone()
    })
}

/// Whether an option of a table, or a key of a connector file, has a password as plain text.
pub fn holds_password(key: &str, value: &str) -> bool {
    let is_plain = |text: &str| {
        let text = text.trim_start_matches(['"', '\'', ' ']);
        !text.is_empty() && !text.starts_with(['&', ';']) && !text.contains("${{")
    };
    let (key, value) = (key.to_lowercase().replace('_', "-"), value.to_lowercase());
    if is_of_column(&key) {
        return false;
    } else if CONFIDENTIAL.iter().any(|it| key.contains(it))
        && !DESCRIPTIVE.iter().any(|it| key.ends_with(it))
    {
        return is_plain(&value);
    }
    let in_url = value.split("://").skip(1).filter_map(|rest| {
        let (user, _) = rest.split('/').next()?.rsplit_once('@')?;
        Some(user.split_once(':')?.1)
    });
    let markers = [
        "password=",
        "secret=",
        "token=",
        "api_key=",
        "apikey=",
        "api-key:",
        "authorization:",
    ];
    let in_parameters = markers.iter().flat_map(|it| value.split(it).skip(1));
    let in_parameters = in_parameters.filter_map(|rest| rest.split(['&', ';']).next());
    in_url.chain(in_parameters).any(is_plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_found_wherever_they_are_not_references() {
        for (key, template) in [
            ("password", "X"),
            ("s3.secret-key", "X"),
            ("secret_access_key", "X"),
            ("credential", "id:X"),
            ("url", "postgres://app:X@db/shop"),
            ("url", "jdbc:mysql://db/shop?password=X&user=app"),
            (
                "properties.sasl.jaas.config",
                "M required username=\"a\" password=\"X\";",
            ),
            ("headers", "Authorization: Bearer X"),
            ("headers", "X-Api-Key: X"),
            ("endpoint", "https://example.com/rates?api_key=X"),
        ] {
            assert!(
                holds_password(key, &template.replace('X', "hunter2")),
                "{key}"
            );
            assert!(
                !holds_password(key, &template.replace('X', "${{ secrets.PW }}")),
                "{key}"
            );
        }
        for (key, value) in [
            ("password", ""),
            ("fields.token.length", "8"),
            ("url", "postgres://app@db:5432/shop?password=&ssl=true"),
            (
                "properties.sasl.oauthbearer.token.endpoint.url",
                "https://login",
            ),
            ("avro-confluent.basic-auth.credentials-source", "USER_INFO"),
        ] {
            assert!(!holds_password(key, value), "{key}");
        }
    }

    #[test]
    fn only_options_of_connections_take_references() {
        let options = |key| Options::from_iter([(key, "${{ secrets.A }}")]);
        for key in [
            "password",
            "username",
            "url",
            "properties.sasl.jaas.config",
            "s3.access-key",
        ] {
            assert_eq!(check(&options(key)), Ok(()), "{key}");
        }
        for key in [
            "topic",
            "path",
            "properties.bootstrap.servers",
            "scan.dead-letter-topic",
            "fields.password.expression",
        ] {
            assert!(check(&options(key)).is_err(), "{key}");
        }
    }
}
