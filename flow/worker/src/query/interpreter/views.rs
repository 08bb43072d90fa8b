//! Decides whether a view is stored in the cluster, or lasts only for its session.

use flow_query::Error;
use flow_sql::{Command, NewView};

use super::{Entrance, Failure, Interpreter, Origin, Reply};

impl Interpreter {
    pub(super) async fn create_view(
        &self,
        view: NewView,
        sql: &str,
        entrance: &mut impl Entrance,
    ) -> Result<Reply, Failure> {
        // A shell needs no cluster for constants.
        if !view.reads_tables && self.client.origin == Origin::Shell {
            return self.declare(sql.to_owned()).await.map(|_| Reply::Done);
        } else if self.is_query(&view.query).await? {
            return self.apply(Command::CreateView(view), entrance).await;
        }
        let (name, obstacle) = (
            view.name,
            "its query needs a stream, so only CREATE MATERIALIZED VIEW can store it",
        );
        // The statement must not seem to have replaced a stored view.
        if self.client.engine.view_text(&name).await?.is_some() {
            return Err(Error::unsupported(obstacle).into());
        }
        self.declare(sql.to_owned()).await?;
        entrance
            .warn(format!(
                "view `{name}` lasts only for this session: {obstacle}"
            ))
            .await;
        Ok(Reply::Done)
    }
}
