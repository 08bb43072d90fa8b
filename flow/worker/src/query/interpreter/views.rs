//! The views of a script. In Flink, and in the shell and the console of release 0.5.0, they last for
//! a session. So where storing one would make such a script fail, it counts as declared.

use flow_plan::{Plan, Position};
use flow_query::Error;
use flow_runtime::catalog::lock;
use flow_sql::{Command, DroppedTable, NewView, Outcome, Session, TableKind};

use super::{Entrance, Failure, Interpreter, Origin, Reply};

type Later<'a> = &'a [(Position, String)];

impl Interpreter {
    /// Changes the cluster, or else the session.
    pub(super) async fn change(
        &self,
        mut command: Command,
        sql: &str,
        later: Later<'_>,
        entrance: &mut impl Entrance,
    ) -> Result<Reply, Failure> {
        if let Command::CreateView(view) = command {
            return self.create_view(view, sql, later, entrance).await;
        } else if !self.client.origin.is_postgres()
            && let Command::Drop(dropped) = command
        {
            return self.drop_table(dropped, later, entrance).await;
        } else if let Command::Deploy(_) = command {
            let declared = self.with_declared_views(sql, |stored, declared, sql| {
                let needs_them = !stored.can_plan(sql) && declared.can_plan(sql);
                needs_them.then(|| declared.command(sql, &[]).ok()?)?
            });
            command = declared.await.unwrap_or(command);
        }
        self.apply(command, entrance).await
    }

    async fn create_view(
        &self,
        view: NewView,
        sql: &str,
        later: Later<'_>,
        entrance: &mut impl Entrance,
    ) -> Result<Reply, Failure> {
        // A shell needs no cluster for constants.
        if !view.reads_tables && self.client.origin == Origin::Shell {
            return self.declare(sql.to_owned()).await.map(|_| Reply::Done);
        }
        let (name, replaces, is_postgres) = (
            view.name.clone(),
            view.replaces,
            self.client.origin.is_postgres(),
        );
        let needs_stream = !self.is_query(&view.query).await?;
        let obstacle = match needs_stream {
            true => Error::unsupported(
                "its query needs a stream, so only CREATE MATERIALIZED VIEW can store it",
            ),
            false => match self.apply(Command::CreateView(view), entrance).await {
                Err(Failure::Running(error)) if !is_postgres => error,
                Ok(reply) if !is_postgres => {
                    lock(&self.stored_views).push((name, sql.to_owned()));
                    return Ok(reply);
                }
                other => return other,
            },
        };
        // A statement whose only purpose is to replace a stored view must not seem to have done so.
        let is_read = later.iter().any(|it| flow_sql::has_name(&it.1, &name));
        if (is_postgres || (replaces && !is_read))
            && self.client.engine.view_text(&name).await?.is_some()
        {
            return Err(obstacle.into());
        } else if let Err(failure) = self.declare(sql.to_owned()).await {
            return Err(if needs_stream {
                failure
            } else {
                obstacle.into()
            });
        }
        lock(&self.stored_views).retain(|it| it.0 != name);
        entrance
            .warn(format!(
                "view `{name}` lasts only for this session: {obstacle}"
            ))
            .await;
        Ok(Reply::Done)
    }

    /// The views that a script creates, before or after this statement, never make it fail.
    async fn drop_table(
        &self,
        mut dropped: DroppedTable,
        later: Later<'_>,
        entrance: &mut impl Entrance,
    ) -> Result<Reply, Failure> {
        dropped.own_views = later
            .iter()
            .filter_map(|it| flow_sql::created_view(&it.1))
            .collect();
        dropped
            .own_views
            .extend(lock(&self.stored_views).iter().map(|it| it.0.clone()));
        let name = dropped.name.clone();
        let is_own = dropped.kind == TableKind::View && dropped.own_views.contains(&name);
        if dropped.kind == TableKind::View {
            dropped.own_views.clear();
        }
        match self.apply(Command::Drop(dropped), entrance).await {
            Err(Failure::Running(cause)) if is_own => {
                entrance
                    .warn(format!(
                        "view `{name}` is not dropped from the cluster: {cause}"
                    ))
                    .await;
                Ok(Reply::Done)
            }
            other => other.inspect(|_| lock(&self.stored_views).retain(|it| it.0 != name)),
        }
    }

    /// Plans a query that has failed, as one of Flink's SQL or of columns that the stored view lacks does.
    pub(super) async fn query_with_declared_views(
        &self,
        sql: &str,
        failure: &Failure,
    ) -> Option<Box<Plan>> {
        if matches!(failure, Failure::Running(error) if !error.is_of_text()) {
            return None;
        }
        self.with_declared_views(sql, |_, declared, sql| {
            let Ok(Outcome::Query(plan)) = declared.execute(sql) else {
                return None;
            };
            Some(plan)
        })
        .await
    }

    /// Calls `plan` with the session, and with a copy that has declared the views which it has stored.
    /// Returns `None` if the statement names none of them.
    async fn with_declared_views<T: Send + 'static>(
        &self,
        sql: &str,
        plan: fn(&Session<'_>, &mut Session<'_>, &str) -> Option<T>,
    ) -> Option<T> {
        let (views, sql) = (lock(&self.stored_views).clone(), sql.to_owned());
        views.iter().find(|it| flow_sql::has_name(&sql, &it.0))?;
        let planned = self.session.with(&self.client, move |stored| {
            let mut declared = stored.clone();
            for (_, statement) in views {
                // A view that cannot be declared stays the stored one.
                drop(declared.execute(&statement));
            }
            plan(stored, &mut declared, &sql)
        });
        planned.await.ok()?
    }
}
