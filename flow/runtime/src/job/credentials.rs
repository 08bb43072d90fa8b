//! The secrets and the key files that a job uses, and the passwords that its script holds.

use flow_connect::tables::holds_password;
use flow_connector_api::Secrets;
use flow_kafka::table as kafka;
use flow_plan::{Plan, Table};
use flow_state::cluster::ClusterConfig;
use flow_state::{Error, Result, allowed_paths, secrets};
use serde_json::Value;

use super::Job;

/// Marks the references in Kafka tables as the job's, since many places connect with their options.
pub(crate) fn bind_secrets(plan: &mut Plan, job: &str) {
    let sources = plan.sources.iter_mut().map(|source| &mut source.table);
    let tables = sources.chain(plan.sinks.iter_mut().map(|sink| &mut sink.table));
    for table in tables.filter(|it| kafka::is_kafka(it)) {
        let options = table.options.iter();
        table.options = options
            .map(|(key, text)| (key, secrets::bind(text, job)))
            .collect();
    }
    if let Some(earlier) = &mut plan.earlier {
        bind_secrets(earlier, job);
    }
}

impl Job {
    fn tables(&self) -> impl Iterator<Item = &Table> {
        let plans = std::iter::successors(Some(&*self.plan), |plan| plan.earlier.as_deref());
        plans.flat_map(|plan| {
            let sources = plan.sources.iter().map(|source| &source.table);
            let sinks = plan.sinks.iter().map(|sink| &sink.table);
            sources
                .chain(sinks)
                .chain(plan.lookups().map(|(_, lookup)| &lookup.table))
        })
    }

    fn secret_names(&self) -> Vec<&str> {
        let options = self.tables().flat_map(|table| table.options.iter());
        let references = options.flat_map(|(_, value)| secrets::references(value));
        let mut names = Vec::from_iter(references.map(|it| secrets::unbound(it, &self.name)));
        names.extend(
            self.connector
                .iter()
                .flat_map(|it| it.file.meta.secret_names()),
        );
        names
    }

    /// Fails if the job refers to a secret that is limited to other jobs, or to a key that it may
    /// not use. `process` has the client properties of this process.
    pub fn check_credentials(&self, process: &ClusterConfig) -> Result<()> {
        let names = self.secret_names();
        if !names.is_empty() {
            let store = secrets::Store::of_process()?;
            names
                .iter()
                .try_for_each(|name| store.check_job(name, &self.name))?;
        }
        self.tables()
            .try_for_each(|table| check_key_files(table, &self.name, process))
            .map_err(|error| self.known_secrets().redact_error(error))
    }

    /// Whether this process has no value of a secret of the job. The workers may have one.
    pub fn lacks_secret(&self) -> bool {
        secrets::Store::of_process().is_ok_and(|it| it.lacks(self.secret_names(), &self.name))
    }

    /// Returns the secrets that the job refers to, so that messages can hide them.
    pub(crate) fn secrets(&self) -> Result<Secrets> {
        Ok(Secrets::of_job(
            &self.name,
            self.secret_names(),
            secrets::file().as_deref(),
        )?)
    }

    /// Returns those of [`Self::secrets`] that this process has. A command may lack some.
    pub(crate) fn known_secrets(&self) -> Secrets {
        let store = secrets::Store::of_process().unwrap_or_default();
        let names = self.secret_names().into_iter();
        let known = names.filter(|name| store.value_for(name, &self.name).is_ok());
        Secrets::of_job(&self.name, known, secrets::file().as_deref()).unwrap_or_default()
    }

    /// Fails if the job's script, whose text is given, has passwords. Deploying would publish them.
    pub fn check_passwords(&self, text: &str) -> Result<()> {
        let mut places = Vec::new();
        for table in self.tables() {
            let options = table
                .options
                .iter()
                .filter(|(key, value)| holds_password(key, value));
            places.extend(
                options.map(|(key, _)| format!("option '{key}' of table `{}`", table.name)),
            );
        }
        if self.connector.is_some() {
            find_passwords(
                "",
                &flow_yaml::parse("", text).unwrap_or_default(),
                &mut places,
            );
        }
        // The script is published whole, also the declarations that no statement uses.
        let parts = Vec::from_iter(text.split('\''));
        let mut options = parts.windows(3).filter(|it| it[1].trim() == "=");
        if places.is_empty()
            && let Some(option) = options.find(|it| holds_password(it[0], it[2]))
        {
            places.push(format!("option '{}'", option[0]));
        }
        places.sort();
        places.dedup();
        if places.is_empty() {
            return Ok(());
        }
        Err(format!(
            "cannot deploy job '{}': its script has a password in {}, which every user who may deploy jobs could read; write \
             ${{{{ secrets.NAME }}}} there and give the secret to the workers, or deploy it unchanged with `{} deploy --allow-password`",
            self.name,
            places.join(", "),
            flow_state::names::program()
        )
        .into())
    }
}

fn find_passwords(key: &str, value: &Value, places: &mut Vec<String>) {
    match value {
        // This key lists the names of the secrets.
        _ if key == "secrets" => {}
        Value::String(text) => places.extend(holds_password(key, text).then(|| format!("`{key}`"))),
        Value::Array(all) => all.iter().for_each(|it| find_passwords(key, it, places)),
        Value::Object(all) => all
            .iter()
            .for_each(|(key, it)| find_passwords(key, it, places)),
        Value::Number(_) => places.extend(key.ends_with("password").then(|| format!("`{key}`"))),
        Value::Null | Value::Bool(_) => {}
    }
}

/// A table of the process's own cluster may name the process's key, which it would get anyway.
fn check_key_files(table: &Table, job: &str, process: &ClusterConfig) -> Result<()> {
    let is_own = kafka::cluster_config(&table.options).is_ok_and(|it| it.overlaps(process));
    let options = secrets::resolve_all(&table.options, Some(job));
    let mut named = ClusterConfig::default();
    for (key, value) in options.as_ref().unwrap_or(&table.options).iter() {
        // The option `properties` of a registry is a list of `KEY:VALUE`.
        let listed = value.split(',').filter(|_| key.ends_with(".properties"));
        let pairs = listed
            .filter_map(|it| it.split_once(':'))
            .chain([(key, value)]);
        let unquoted = |text: &str| text.trim().trim_matches(['\'', '"']).to_owned();
        named
            .properties
            .extend(pairs.map(|(key, value)| (unquoted(key), unquoted(value))));
    }
    let inherited = process.credential_files();
    let mut files = named.credential_files();
    files.retain(|file| !(is_own && inherited.contains(file)));
    files.into_iter().try_for_each(|file| {
        let checked = allowed_paths::check(file).map_err(Error::file("read", file.as_ref()));
        checked.map_err(|error| error.in_table(&table.name))
    })
}
