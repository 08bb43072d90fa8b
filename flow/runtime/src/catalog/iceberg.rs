//! Looks up the Iceberg tables that a script does not declare.

use flow_connector_api::Secrets;
use flow_model::Options;
use flow_state::secrets;

/// Has another process call [`iceberg_declaration`] for a job. The last argument says which secret
/// this process lacks.
pub(super) type Delegate =
    Box<dyn Fn(&Options, &str, String) -> Result<Option<String>, String> + Send + Sync>;

/// Returns the statement that declares a table, if it exists. The catalog gets the secrets of `job`,
/// or else those of the process, and errors hide them.
pub fn iceberg_declaration(options: &Options, job: Option<&str>) -> Result<Option<String>, String> {
    let resolved = secrets::resolve_all(options, job)?;
    flow_connect::iceberg::declaration(&resolved).or_else(|cause| {
        let names = options
            .iter()
            .flat_map(|(_, text)| secrets::references(text));
        let used = match job {
            Some(job) => Secrets::of_job(job, names, secrets::file().as_deref())?,
            None => Secrets::load(names, secrets::file().as_deref())?,
        };
        Err(used.redact(&cause))
    })
}
