//! Looks up the Iceberg tables that a script does not declare.

use flow_connector_api::Secrets;
use flow_model::Options;
use flow_sql::LookupError;
use flow_state::secrets;

/// Has another process call [`iceberg_declaration`] for a job. The last argument says which secret
/// this process lacks.
pub(super) type Delegate =
    Box<dyn Fn(&Options, &str, String) -> Result<Option<String>, String> + Send + Sync>;

pub(super) fn secret_names(options: &Options) -> impl Iterator<Item = &str> {
    options.iter().flat_map(|it| secrets::references(it.1))
}

/// Returns the statement that declares a table, if it exists. The catalog gets the secrets of `job`,
/// or else those of the process, and errors hide them.
pub fn iceberg_declaration(
    options: &Options,
    job: Option<&str>,
) -> Result<Option<String>, LookupError> {
    let resolved = secrets::resolve_all(options, job)?;
    flow_connect::iceberg::declaration(&resolved).or_else(|LookupError(obstacle, cause)| {
        let names = secret_names(options);
        let used = match job {
            Some(job) => Secrets::of_job(job, names, secrets::file().as_deref())?,
            None => Secrets::load(names, secrets::file().as_deref())?,
        };
        Err(LookupError(obstacle, used.redact(&cause)))
    })
}
