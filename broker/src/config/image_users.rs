//! The SASL users in the variables of Bitnami's and Redpanda's images. They fill in what the
//! settings leave open, and have no default passwords.

use thalweg_credentials::sasl::initial_users::InitialUser;
use thalweg_credentials::sasl::{Mechanism, ScramKeys};
use thalweg_metadata::start::{Origin, Problem, Settings, client_listeners, controller_names};

use crate::random::random_uuid;
use crate::security::scram::DEFAULT_ITERATIONS;

const CLIENTS: [&str; 2] = ["KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS"];
const INTER_BROKER: [&str; 2] = ["KAFKA_INTER_BROKER_USER", "KAFKA_INTER_BROKER_PASSWORD"];
const CONTROLLER: [&str; 2] = ["KAFKA_CONTROLLER_USER", "KAFKA_CONTROLLER_PASSWORD"];
const BOOTSTRAP_SCRAM: &str = "KAFKA_KRAFT_BOOTSTRAP_SCRAM_USERS";
const REDPANDA: &str = "RP_BOOTSTRAP_USER";
const ENABLED: &str = "sasl.enabled.mechanisms";

/// A name and a password.
type User<'a> = (&'a str, &'a str);

/// Adds the JAAS settings of these users, unless a JAAS file has them. Returns the SCRAM users of a
/// new cluster.
pub(super) fn apply(
    settings: &mut Settings,
    environment: &[(String, String)],
    has_jaas_file: bool,
) -> Result<Vec<InitialUser>, Problem> {
    if !has_jaas_file && let [controller] = users(environment, CONTROLLER)?[..] {
        set_controller(settings, controller);
    }

    let mut initial = Vec::from_iter(redpanda_user(environment)?);
    let mut listeners = client_listeners(settings).unwrap_or_default();
    listeners.retain(|listener| listener.protocol.has_login);
    // A dedicated controller has no such listener, but creates the users that the brokers need.
    let creates_users = environment
        .iter()
        .any(|(name, value)| name == BOOTSTRAP_SCRAM && matches!(value.trim(), "true" | "yes"));
    if listeners.is_empty() && !creates_users {
        return Ok(initial);
    }

    let (clients, inter_broker) = (
        users(environment, CLIENTS)?,
        users(environment, INTER_BROKER)?,
    );
    let all = [&clients[..], &inter_broker].concat();
    if all.is_empty() {
        return Ok(initial);
    }

    set_default(
        settings,
        ENABLED,
        "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
        CLIENTS,
    );

    let internal = settings
        .get("inter.broker.listener.name")
        .unwrap_or_default()
        .to_ascii_uppercase();
    for listener in listeners.iter().filter(|_| !has_jaas_file) {
        let name = &listener.bound.name;
        let users = if *name == internal { &all } else { &clients };
        let own = inter_broker.first().filter(|_| *name == internal);
        let own = own.map(|&user| own_options(user)).unwrap_or_default();
        let options: Vec<_> = users
            .iter()
            .map(|(name, password)| option(&format!("user_{name}"), password))
            .collect();
        let key = |mechanism| {
            format!("listener.name.{name}.{mechanism}.sasl.jaas.config").to_ascii_lowercase()
        };
        let plain = format!("PlainLoginModule required {own} {};", options.join(" "));
        set_default(settings, &key("plain"), &plain, CLIENTS);
        for mechanism in ["scram-sha-256", "scram-sha-512"]
            .into_iter()
            .filter(|_| !own.is_empty())
        {
            let scram = format!("ScramLoginModule required {own};");
            set_default(settings, &key(mechanism), &scram, INTER_BROKER);
        }
    }

    let enabled = settings.list(ENABLED);
    let scram = enabled
        .iter()
        .filter_map(|name| Mechanism::of(name))
        .filter(|mechanism| mechanism.number().is_some());
    for mechanism in scram {
        initial.extend(all.iter().map(|user| scram_user(mechanism, *user)));
    }

    Ok(initial)
}

fn scram_user(mechanism: Mechanism, (name, password): User<'_>) -> InitialUser {
    InitialUser {
        mechanism,
        name: name.to_owned(),
        keys: ScramKeys::of(
            mechanism,
            password.as_bytes(),
            random_uuid().as_bytes(),
            DEFAULT_ITERATIONS,
        ),
    }
}

fn redpanda_user(environment: &[(String, String)]) -> Result<Option<InitialUser>, Problem> {
    let variable = environment.iter().find(|(name, _)| name == REDPANDA);
    let value = variable.map_or("", |(_, value)| value.trim_end());
    let user = match value.split(':').collect::<Vec<_>>()[..] {
        [""] => return Ok(None),
        ["", ..] | [_, "", ..] => None,
        [name, password] | [name, password, "SCRAM-SHA-256"] => {
            Some(scram_user(Mechanism::ScramSha256, (name, password)))
        }
        [name, password, "SCRAM-SHA-512"] => {
            Some(scram_user(Mechanism::ScramSha512, (name, password)))
        }
        _ => None,
    };
    user.map(Some).ok_or_else(|| {
        Problem::new(
            "SASL users",
            &Origin::Environment(REDPANDA.to_owned()),
            "the value is malformed",
            "write NAME:PASSWORD, and optionally :SCRAM-SHA-256 or :SCRAM-SHA-512 after it",
        )
    })
}

/// Enables only the nodes' own mechanism, so that PLAIN between nodes does not admit the clients'
/// SCRAM users.
fn set_controller(settings: &mut Settings, user: User<'_>) {
    let mechanism = settings
        .get("sasl.mechanism.controller.protocol")
        .unwrap_or_default()
        .trim()
        .to_owned();
    let module = if mechanism == "PLAIN" {
        "PlainLoginModule"
    } else {
        "ScramLoginModule"
    };
    let jaas = format!("{module} required {};", own_options(user));

    for listener in controller_names(settings) {
        let key = |key: &str| format!("listener.name.{listener}.{key}").to_ascii_lowercase();
        set_default(settings, &key(ENABLED), &mechanism, CONTROLLER);
        set_default(
            settings,
            &key(&format!("{mechanism}.sasl.jaas.config")),
            &jaas,
            CONTROLLER,
        );
    }
}

fn users<'a>(
    environment: &'a [(String, String)],
    variables: [&str; 2],
) -> Result<Vec<User<'a>>, Problem> {
    let [names, passwords] = variables.map(|variable| {
        let value = environment
            .iter()
            .find(|(name, _)| name == variable)
            .map_or("", |(_, value)| value.trim_end());
        let separators: &[char] = if variables == CLIENTS {
            &[',', ';', ' ']
        } else {
            &[]
        };
        value
            .split(separators)
            .filter(|item| !item.is_empty())
            .collect::<Vec<_>>()
    });

    // One variable alone relies on the image's defaults, which are public.
    if names.is_empty() || passwords.is_empty() || names.len() == passwords.len() {
        return Ok(names.into_iter().zip(passwords).collect());
    }

    let reason = format!(
        "it has {} passwords for {} users",
        passwords.len(),
        names.len()
    );
    let remedy = "give one for each user, without commas, semicolons or spaces in it";
    let origin = Origin::Environment(variables[1].to_owned());
    Err(Problem::new("SASL users", &origin, reason, remedy))
}

fn set_default(settings: &mut Settings, key: &str, value: &str, [variable, _]: [&str; 2]) {
    if settings.given(key).is_none() {
        settings.set(key, value, Origin::Environment(variable.to_owned()));
    }
}

/// The JAAS options with which a node signs in.
fn own_options((name, password): User<'_>) -> String {
    format!(
        "{} {}",
        option("username", name),
        option("password", password)
    )
}

fn option(key: &str, value: &str) -> String {
    let [key, value] = [key, value].map(|text| text.replace('\\', r"\\").replace('"', "\\\""));
    format!("\"{key}\"=\"{value}\"")
}
