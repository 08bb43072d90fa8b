//! Why a script cannot be planned.

use flow_plan::Position;
use flow_sql::{Obstacle, SqlError};
use flow_state::Error;

/// An error of planning, with what is known of the mistakes that it lists.
#[derive(Debug)]
pub struct PlanError {
    /// Each mistake is a line `FILE:LINE:COLUMN: MESSAGE`.
    pub error: Error,
    /// Where the first mistake is.
    pub position: Option<Position>,
    /// Whether the only cause is a catalog that does not respond.
    pub is_unverified: bool,
}

impl PlanError {
    pub(super) fn of_sql(file: &str, errors: &[SqlError]) -> Self {
        let text = Vec::from_iter(errors.iter().map(|it| format!("{file}:{it}"))).join("\n");
        let has = |obstacle| errors.iter().any(|it| it.obstacle == obstacle);
        let is_denied = has(Some(Obstacle::Denied));
        Self {
            error: if is_denied {
                Error::Denied(text)
            } else {
                text.into()
            },
            position: errors.first().map(|it| it.position),
            // A view over an unreachable table is missing in turn.
            is_unverified: has(Some(Obstacle::Unreachable)) && !is_denied && !has(None),
        }
    }

    pub(super) fn of_file(errors: &[flow_yaml::Error]) -> Self {
        let text = Vec::from_iter(errors.iter().map(ToString::to_string)).join("\n");
        Self {
            position: errors
                .first()
                .map(|&flow_yaml::Error { line, column, .. }| Position { line, column }),
            ..text.into()
        }
    }
}

impl From<Error> for PlanError {
    fn from(error: Error) -> Self {
        Self {
            error,
            position: None,
            is_unverified: false,
        }
    }
}

impl From<String> for PlanError {
    fn from(message: String) -> Self {
        Error::from(message).into()
    }
}

impl From<PlanError> for Error {
    fn from(error: PlanError) -> Self {
        error.error
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use flow_connect::tables::BuiltIn;
    use flow_model::Zone;
    use flow_sql::{Access, Catalog, InCluster, LookupError};

    use super::*;

    struct Obstacles;

    impl Catalog for Obstacles {
        fn table(
            &self,
            _: Option<&str>,
            name: &str,
            _: Access,
        ) -> Result<Option<String>, LookupError> {
            match name {
                "far" => Err(LookupError(Some(Obstacle::Unreachable), "no reply".into())),
                "secret" => Err(LookupError(Some(Obstacle::Denied), "no right".into())),
                _ => Ok(None),
            }
        }

        fn registry(&self) -> Result<Option<String>, String> {
            Ok(None)
        }
    }

    #[test]
    fn the_obstacles_of_all_statements_decide_what_follows() {
        for (script, is_unverified, is_denied) in [
            (
                "CREATE TEMPORARY VIEW v AS SELECT * FROM far; SELECT * FROM v",
                true,
                false,
            ),
            ("SELECT * FROM far; SELECT nothing", false, false),
            ("SELECT * FROM missing", false, false),
            ("SELECT * FROM far; SELECT * FROM secret", false, true),
        ] {
            let cluster = InCluster {
                catalog: Arc::new(Obstacles),
                result_table: None,
            };
            let planned = flow_sql::plan(script, Zone::UTC, &BuiltIn, None, Some(cluster));
            let errors = planned.err().unwrap();
            let failure = PlanError::of_sql("a.sql", &errors);
            assert_eq!(failure.position, Some(errors[0].position));
            assert_eq!(failure.is_unverified, is_unverified, "{failure:?}");
            assert_eq!(matches!(failure.error, Error::Denied(_)), is_denied);
        }
    }
}
