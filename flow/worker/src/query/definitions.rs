//! The statements that have defined views, as catalogs and `SHOW CREATE` show them.

use std::collections::BTreeMap;
use std::sync::Arc;

use flow_connect::tables::holds_password;
use flow_query::{TableName, ViewKind, ViewText};
use flow_runtime::catalog::views::StoredView;
use flow_state::Result;
use flow_state::names::jobs_topic;
use thalweg_client::Client;
use thalweg_model::acl::Operation;

use super::permissions::allows;
use crate::fleet::registry::{Deployment, Registry};

pub(super) fn of_view(name: &str, view: Option<&StoredView>) -> ViewText {
    let quoted = |name: &str| format!("\"{}\"", name.replace('"', "\"\""));
    let text = view.and_then(|view| {
        let columns = Vec::from_iter(
            view.table
                .to_table(name)
                .ok()?
                .columns
                .iter()
                .map(|it| quoted(&it.name)),
        );
        Some((
            format!(
                "CREATE VIEW {} ({}) AS {}",
                quoted(name),
                columns.join(", "),
                view.query
            ),
            view.query.clone(),
        ))
    });
    ViewText {
        kind: ViewKind::Plain,
        text,
    }
}

/// Returns the tables that deployed jobs create from queries, if the client may read their scripts.
pub(super) async fn of_jobs(client: &Arc<Client>) -> Result<BTreeMap<TableName, ViewText>> {
    let mut views = BTreeMap::new();
    if !allows(client, Operation::Read, jobs_topic()).await? {
        return Ok(views);
    }
    let jobs = Registry::new(Arc::clone(client)).read(jobs_topic()).await?;
    for job in jobs.keys() {
        let deployment = jobs.get::<Deployment>(job).ok().flatten();
        for defined in deployment
            .iter()
            .flat_map(|it| flow_sql::defining_queries(&it.script.text))
        {
            let has_password = defined
                .options
                .iter()
                .flat_map(|it| it.iter())
                .any(|(key, value)| holds_password(key, value));
            let view = ViewText {
                kind: if defined.is_materialized_view {
                    ViewKind::Materialized
                } else {
                    ViewKind::Table
                },
                text: (!has_password).then_some((defined.statement, defined.query)),
            };
            views.insert(
                TableName {
                    is_topic: false,
                    schema: job.clone(),
                    name: defined.table,
                },
                view,
            );
        }
    }
    Ok(views)
}
