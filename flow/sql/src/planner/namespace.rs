//! Catalogs and databases. They exist only while the script is planned, like Flink's
//! `generic_in_memory`.

use std::collections::{BTreeMap, BTreeSet};

use flow_model::Options;

use super::Planner;
use crate::ast::{Name, Namespace, NamespaceAction};

const DEFAULT: [&str; 2] = ["default_catalog", "default_database"];

/// Catalog and database.
type Database = [String; 2];

/// The full name of a table or view.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Path(Database, String);

impl Path {
    pub(super) fn catalog(&self) -> &str {
        &self.0[0]
    }

    pub(super) fn database(&self) -> &str {
        &self.0[1]
    }

    pub(super) fn table(&self) -> &str {
        &self.1
    }
}

/// Shows the path without the default catalog and its default database. Part of the names of state.
impl std::fmt::Display for Path {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let parts = self.0.iter().zip(DEFAULT);
        for (part, _) in parts.skip_while(|(part, default)| part == default) {
            write!(f, "{part}.")?;
        }
        f.write_str(&self.1)
    }
}

/// The catalogs and databases of a script, and the current one.
#[derive(Clone)]
pub(super) struct Namespaces {
    /// The default database of each catalog.
    catalogs: BTreeMap<String, String>,
    /// The properties of the Iceberg catalogs. Each has any database, and creates it with a table.
    pub(super) iceberg: BTreeMap<String, Options>,
    databases: BTreeSet<Database>,
    current: Database,
}

impl Default for Namespaces {
    fn default() -> Self {
        let current = DEFAULT.map(str::to_owned);
        Self {
            catalogs: [current.clone().into()].into(),
            iceberg: BTreeMap::new(),
            databases: [current.clone()].into(),
            current,
        }
    }
}

impl Namespaces {
    pub(super) fn path(&self, name: &Name) -> Path {
        let mut database = self.current.clone();
        database[2 - name.qualifiers.len()..].clone_from_slice(&name.qualifiers);
        Path(database, name.text.clone())
    }

    pub(super) fn database(&self) -> &str {
        &self.current[1]
    }

    /// The path of a new table or view.
    pub(super) fn new_path(&self, name: &Name) -> Result<Path, String> {
        let path = self.path(name);
        if self.databases.contains(&path.0) || self.iceberg.contains_key(path.catalog()) {
            Ok(path)
        } else {
            Err(format!("database `{}` does not exist", path.0.join(".")))
        }
    }
}

impl Planner<'_> {
    pub(super) fn is_in_hive(&self, name: &Name) -> bool {
        let Path([catalog, _], _) = self.namespaces.path(name);
        self.plan.hive_catalogs.contains(&catalog)
    }

    pub(super) fn manage(
        &mut self,
        namespace: Namespace,
        name: &Name,
        action: NamespaceAction,
    ) -> Result<(), String> {
        let all = &mut self.namespaces;
        let (catalog, database) = match (namespace, &name.qualifiers[..]) {
            (Namespace::Catalog, []) => (name.text.clone(), None),
            (Namespace::Database, []) => (all.current[0].clone(), Some(&name.text)),
            (Namespace::Database, [catalog]) => (catalog.clone(), Some(&name.text)),
            _ => return Err("the name has too many parts".to_owned()),
        };
        let default = all.catalogs.get(&catalog).cloned();
        let covers =
            |other: &Database| other[0] == catalog && database.is_none_or(|own| other[1] == *own);
        let exists = all.databases.iter().any(covers);
        let what = database.map_or_else(
            || format!("catalog `{catalog}`"),
            |own| format!("database `{own}`"),
        );
        let is_in_iceberg = database.is_some() && all.iceberg.contains_key(&catalog);
        match (action, database.cloned().or(default.clone())) {
            (NamespaceAction::Drop { .. }, _) if is_in_iceberg => {
                return Err("DROP DATABASE is not supported in an Iceberg catalog".to_owned());
            }
            (
                NamespaceAction::Create {
                    if_missing: true, ..
                },
                _,
            ) if exists => {}
            (NamespaceAction::Create { .. }, _) if exists => {
                return Err(format!("{what} exists already"));
            }
            (NamespaceAction::Create { options, .. }, None) => {
                let kind = options.required("type")?;
                if kind == "hive" {
                    self.plan.hive_catalogs.push(catalog.clone());
                } else if kind == "iceberg" {
                    let own = options
                        .iter()
                        .filter(|(key, _)| !matches!(*key, "type" | "default-database"));
                    let properties = own.chain([("catalog-name", &*catalog)]).collect();
                    self.connectors.iceberg_catalog(&properties)?;
                    all.iceberg.insert(catalog.clone(), properties);
                } else if kind != "generic_in_memory" {
                    return Err(format!(
                        "catalogs of type '{kind}' are not supported; declare the tables in the script"
                    ));
                }
                let default = options.get("default-database").unwrap_or("default");
                all.catalogs.insert(catalog.clone(), default.to_owned());
                all.databases.insert([catalog, default.to_owned()]);
            }
            (
                NamespaceAction::Drop {
                    if_exists: true, ..
                },
                _,
            ) if !exists => {}
            _ if default.is_none() => return Err(format!("catalog `{catalog}` does not exist")),
            (NamespaceAction::Create { .. }, Some(own)) => _ = all.databases.insert([catalog, own]),
            (NamespaceAction::Use, Some(own)) if exists || is_in_iceberg => {
                all.current = [catalog, own]
            }
            (NamespaceAction::Drop { cascade, .. }, _) if exists => {
                if covers(&all.current) || database == default.as_ref() {
                    return Err(format!("{what} is in use"));
                }
                if database.is_some() && !cascade && self.catalog.keys().any(|path| covers(&path.0))
                {
                    return Err(format!("{what} is not empty; add CASCADE"));
                }
                self.catalog.retain(|path, _| !covers(&path.0));
                if all.iceberg.remove(&catalog).is_some() {
                    self.cluster.imported.retain(|path, _| !covers(&path.0));
                }
                all.databases.retain(|other| !covers(other));
                all.catalogs
                    .retain(|other, _| database.is_some() || *other != catalog);
            }
            _ => return Err(format!("{what} does not exist")),
        }
        Ok(())
    }
}
