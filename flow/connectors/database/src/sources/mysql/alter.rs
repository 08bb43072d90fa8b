//! What ALTER TABLE does to the definition of a table and to its rows.

use super::column::{BINARY, Column, Dialect, Filling, Type, charset};
use super::schema::{CONSTRAINTS, PRIMARY, Schema};
use super::tokens::Words;

/// How the actions start that change neither a column nor a row, besides those with `=`.
const HARMLESS: &str = "ALGORITHM,ALTER,AUTO_INCREMENT,AVG_ROW_LENGTH,CHARACTER SET,CHARSET,\
    CHECKSUM,COLLATE,COMMENT,COMPRESSION,DEFAULT,DISABLE KEYS,ENABLE KEYS,ENCRYPTION,ENGINE,FORCE,\
    KEY_BLOCK_SIZE,LOCK,MAX_ROWS,MIN_ROWS,ROW_FORMAT,STATS_AUTO_RECALC,STATS_PERSISTENT,\
    STATS_SAMPLE_PAGES,TABLESPACE,WITH VALIDATION,WITHOUT VALIDATION,DROP CHECK";
/// The harmless clauses that end a statement, and can have commas of their own.
const HARMLESS_ENDS: &str = "ADD PARTITION,ANALYZE,CHECK PARTITION,COALESCE,OPTIMIZE,ORDER BY,\
    PARTITION BY,REBUILD,REMOVE PARTITIONING,REORGANIZE";
const REPLACE_ROWS: &str = "DROP PARTITION,TRUNCATE,EXCHANGE,DISCARD,IMPORT,REPAIR,\
    CONVERT PARTITION,CONVERT TABLE";

/// The actions of one statement.
#[derive(Default)]
pub(super) struct Alteration<'a> {
    edits: Vec<Edit<'a>>,
    constraints: Vec<Words<'a>>,
    pub(super) dropped_indexes: Vec<&'a str>,
    /// The names of dropped constraints that may be foreign keys.
    pub(super) dropped_constraints: Vec<&'a str>,
    renamed_indexes: Vec<[&'a str; 2]>,
    default_charset: Option<String>,
    converted_charset: Option<String>,
    pub(super) new_name: Option<Words<'a>>,
    pub(super) replaces_rows: bool,
    pub(super) is_unknown: bool,
}

/// One change of a column in an `ALTER TABLE` statement.
enum Edit<'a> {
    Add(Words<'a>),
    Drop(&'a str),
    Redefine(&'a str, Words<'a>),
    Rename(&'a str, &'a str),
}

/// A table after an alteration.
#[derive(Default)]
pub(super) struct Altered {
    pub(super) schema: Schema,
    /// The columns in which the present rows may have new values.
    pub(super) refilled: Vec<String>,
    /// The changed columns whose numbers have only gained zeros after the point.
    pub(super) rescaled: Vec<String>,
    /// The columns that no longer exist under these names.
    pub(super) removed: Vec<String>,
    /// Whether a column of the key has a new definition.
    pub(super) is_reordered: bool,
}

impl<'a> Alteration<'a> {
    /// Reads what follows the table's name.
    pub(super) fn parse(words: Words<'a>) -> Self {
        let mut alteration = Self::default();
        for action in words.items() {
            let is_in = |list: &str| list.split(',').any(|it| action.starts_with(&[it]));
            let mut option = action;
            if is_in(HARMLESS_ENDS) {
                break;
            } else if is_in(REPLACE_ROWS) {
                alteration.replaces_rows = true;
                break;
            } else if is_in(HARMLESS) || option.name().is_some() && option.symbol('=') {
                let named = charset(action).filter(|_| !is_in("ALTER,DROP"));
                alteration.default_charset = named.or(alteration.default_charset);
                alteration.replaces_rows |= action.has("BLACKHOLE");
            } else {
                alteration.is_unknown |= alteration.add(action).is_none();
            }
        }
        alteration
    }

    fn add(&mut self, mut words: Words<'a>) -> Option<()> {
        fn column<'a>(words: &mut Words<'a>) -> Words<'a> {
            words.eat("COLUMN");
            words.eat_any(&["IF EXISTS", "IF NOT EXISTS"]);
            *words
        }

        if words.has("SYSTEM VERSIONING") {
            return None;
        } else if words.eat("ADD") {
            for part in column(&mut words).group().unwrap_or(words).items() {
                match part.starts_with(&CONSTRAINTS) {
                    true => self.constraints.push(part),
                    false => self.edits.push(Edit::Add(part)),
                }
            }
        } else if words.eat("DROP PRIMARY KEY") {
            self.dropped_indexes.push(PRIMARY);
        } else if words.eat("DROP FOREIGN KEY") {
            self.dropped_constraints.push(column(&mut words).name()?);
        } else if words.eat("DROP CONSTRAINT") {
            let name = column(&mut words).name()?;
            self.dropped_constraints.push(name);
            self.dropped_indexes.push(name);
        } else if words.eat_any(&["DROP INDEX", "DROP KEY"]) {
            self.dropped_indexes.push(column(&mut words).name()?);
        } else if words.eat("DROP") {
            self.edits.push(Edit::Drop(column(&mut words).name()?));
        } else if words.eat("MODIFY") {
            self.edits
                .push(Edit::Redefine(column(&mut words).name()?, words));
        } else if words.eat("CHANGE") {
            column(&mut words);
            self.edits.push(Edit::Redefine(words.name()?, words));
        } else if words.eat("RENAME COLUMN") {
            self.edits.push(Edit::Rename(
                column(&mut words).name()?,
                words.after("TO")?.name()?,
            ));
        } else if words.eat_any(&["RENAME INDEX", "RENAME KEY"]) {
            self.renamed_indexes
                .push([column(&mut words).name()?, words.after("TO")?.name()?]);
        } else if words.eat_any(&["RENAME TO", "RENAME AS", "RENAME"]) {
            words.symbol('=');
            self.new_name = Some(words);
        } else if words.eat("CONVERT TO") {
            self.converted_charset = Some(charset(words)?);
        } else {
            return None;
        }
        Some(())
    }

    /// Returns the definitions of the columns and constraints that the statement adds or changes.
    pub(super) fn definitions(&self) -> impl Iterator<Item = Words<'a>> {
        let columns = self.edits.iter().filter_map(|edit| match edit {
            Edit::Add(words) | Edit::Redefine(_, words) => Some(*words),
            Edit::Drop(_) | Edit::Rename(..) => None,
        });
        columns.chain(self.constraints.iter().copied())
    }

    pub(super) fn changes_columns(&self) -> bool {
        !self.edits.is_empty() || self.converted_charset.is_some()
    }

    /// Applies the statement to a schema. Returns `None` if the result is not certain.
    pub(super) fn apply(&self, old: &Schema, dialect: Dialect) -> Option<Altered> {
        let charset = self
            .default_charset
            .as_ref()
            .or(self.converted_charset.as_ref());
        // The default is that of the database at the time.
        if self.is_unknown || charset.is_some_and(|name| name == "default") {
            return None;
        }

        let schema = Schema {
            columns: Vec::new(),
            charset: charset.unwrap_or(&old.charset).clone(),
            ..old.clone()
        };
        let mut altered = Altered {
            schema,
            ..Altered::default()
        };

        // Like the server, this edits all old columns by their old names before it places any.
        for column in &old.columns {
            self.edit(column, old, &mut altered, dialect)?;
        }
        for edit in &self.edits {
            place(edit, old, &mut altered, dialect)?;
        }
        self.convert(&mut altered);
        self.update_key(&mut altered.schema);

        // The expression of a generated column may use any of the others.
        let Altered {
            schema,
            refilled,
            removed,
            ..
        } = &mut altered;
        if refilled.iter().any(|name| old.find(name).is_some()) {
            let generated = schema
                .columns
                .iter()
                .filter(|it| it.filling == Filling::Expression);
            refilled.extend(generated.map(|column| column.name.clone()));
        }
        schema.former_columns.extend(removed.iter().cloned());
        Some(altered)
    }

    fn edit(
        &self,
        column: &Column,
        old: &Schema,
        altered: &mut Altered,
        dialect: Dialect,
    ) -> Option<()> {
        let edit = self.edits.iter().find(|edit| match edit {
            Edit::Drop(name) | Edit::Redefine(name, _) | Edit::Rename(name, _) => {
                column.is_named(name)
            }
            Edit::Add(_) => false,
        });
        let place_in_key = old.key.iter().position(|name| column.is_named(name));
        altered.is_reordered |= edit.is_some() && place_in_key.is_some();

        let mut new = column.clone();
        match edit {
            None | Some(Edit::Add(_)) => {}
            Some(Edit::Drop(_)) => {
                altered.removed.push(new.name);
                return place_in_key.is_none().then_some(());
            }
            Some(Edit::Rename(_, name)) => new.name = (*name).to_owned(),
            Some(Edit::Redefine(_, words)) => {
                new = Column::parse(split_place(*words).0, &altered.schema.charset, dialect)?;
                new.is_nullable &= place_in_key.is_none() || old.key_name != PRIMARY;

                // Only the type of an integer records whether it has a sign.
                let may_lose_sign =
                    matches!(new.data_type, Type::Decimal { .. } | Type::Float { .. })
                        && (words.has("UNSIGNED") || words.has("ZEROFILL"))
                        && !dialect.is_strict();
                if may_lose_sign || !column.fits_in(&new, dialect) {
                    altered.refilled.push(new.name.clone());
                } else if new.name == column.name && new.scale() != column.scale() {
                    altered.refilled.push(new.name.clone());
                    altered.rescaled.push(new.name.clone());
                }
            }
        }

        if new.name != column.name {
            altered.removed.push(column.name.clone());
            altered.refilled.push(new.name.clone());
        }
        if let Some(at) = place_in_key {
            altered.schema.key[at].clone_from(&new.name);
        }
        altered.schema.columns.push(new);
        Some(())
    }

    fn convert(&self, altered: &mut Altered) {
        let Some(charset) = &self.converted_charset else {
            return;
        };
        for column in &mut altered.schema.columns {
            if matches!(column.data_type, Type::String { .. }) && column.charset != BINARY {
                let old = column.clone();
                column.charset.clone_from(charset);
                altered.is_reordered |= altered.schema.key.contains(&old.name);
                if !old.type_fits_in(column) {
                    altered.refilled.push(old.name);
                }
            }
        }
    }

    fn update_key(&self, schema: &mut Schema) {
        let is_key = |name: &str| name.eq_ignore_ascii_case(&schema.key_name);
        let has_nulls = schema
            .key_indexes()
            .iter()
            .any(|at| schema.columns[*at].is_nullable);
        if has_nulls || self.dropped_indexes.iter().any(|name| is_key(name)) {
            schema.key.clear();
        }
        if let Some([_, new]) = self.renamed_indexes.iter().find(|[old, _]| is_key(old)) {
            schema.key_name = (*new).to_owned();
        }

        self.definitions().for_each(|it| schema.adopt_key(it));
    }
}

/// Separates the definition of a column from the FIRST or AFTER at its end.
fn split_place(mut words: Words<'_>) -> (Words<'_>, Words<'_>) {
    if let Some(rest) = words
        .after("PARTITION BY")
        .or(words.after("REMOVE PARTITIONING"))
    {
        words.0 = &words.0[..words.0.len() - rest.0.len() - 2];
    }
    for (length, keyword) in [(2, "AFTER"), (1, "FIRST")] {
        let (definition, place) = words.0.split_at(words.0.len().saturating_sub(length));
        if definition.len() >= 2 && Words(place).starts_with(&[keyword]) {
            return (Words(definition), Words(place));
        }
    }
    (words, Words::default())
}

/// Adds or moves a column. With IF EXISTS and IF NOT EXISTS, an edit can have no effect.
fn place(edit: &Edit<'_>, old: &Schema, altered: &mut Altered, dialect: Dialect) -> Option<()> {
    let (Edit::Add(words) | Edit::Redefine(_, words)) = edit else {
        return Some(());
    };
    let ((definition, mut place), schema) = (split_place(*words), &mut altered.schema);
    let mut column = Column::parse(definition, &schema.charset, dialect)?;

    match (edit, schema.find(&column.name)) {
        (Edit::Add(_), None) => {
            let mut former = old.former_columns.iter().chain(&altered.removed);
            if column.filling != Filling::Null || former.any(|name| column.is_named(name)) {
                altered.refilled.push(column.name.clone());
            }
        }
        (Edit::Redefine(name, _), Some(_)) if old.find(name).is_none() => return None,
        (Edit::Redefine(..), Some(at)) if !place.0.is_empty() => column = schema.columns.remove(at),
        _ => return Some(()),
    }

    let at = if place.eat("AFTER") {
        schema.find(place.name()?)? + 1
    } else if place.eat("FIRST") {
        0
    } else {
        schema.columns.len()
    };
    schema.columns.insert(at, column);
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sources::mysql::statement;
    use crate::sources::mysql::tokens::tokenize;

    const TABLE: &str = "(id int PRIMARY KEY, a varchar(5), b enum('x')) CHARSET latin1";
    /// Actions, the columns after them, and those that have new values.
    const CASES: [[&str; 3]; 10] = [
        [
            "ADD c int COMMENT 'NOT NULL, (' AFTER id, ADD KEY (c)",
            "id c a b",
            "",
        ],
        [
            "ADD (c int DEFAULT 1, `d``` int NOT NULL)",
            "id a b c d`",
            "c d`",
        ],
        ["/* DROP a, */ /*!50100 DROP b */ -- , DROP a", "id a", ""],
        [
            "RENAME COLUMN a TO b, RENAME COLUMN b TO a",
            "id b a",
            "b a",
        ],
        ["ADD a int FIRST, DROP a", "a id b", "a"],
        [
            "MODIFY a text CHARSET utf8mb4 AFTER b, LOCK = NONE",
            "id b a",
            "",
        ],
        ["MODIFY a char(5), CHANGE b b enum('y', 'x')", "id a b", "a"],
        ["MODIFY id int unsigned", "id a b", "id"],
        ["CONVERT TO CHARACTER SET ascii", "id a b", "a"],
        [
            "ADD first int, ADD after int AFTER first",
            "id a b first after",
            "",
        ],
    ];

    fn alter(actions: &str) -> Option<Altered> {
        let dialect = Dialect::default();
        let old = Schema::parse(Words(&tokenize(TABLE, true)), "", dialect).unwrap();
        Alteration::parse(Words(&tokenize(actions, true))).apply(&old, dialect)
    }

    #[test]
    fn actions_give_the_columns_and_those_with_new_values() {
        for [actions, columns, refilled] in CASES {
            let altered = alter(actions).unwrap();
            let names: Vec<_> = altered.schema.columns.iter().map(|it| &*it.name).collect();
            assert_eq!(names.join(" "), columns, "{actions}");
            assert_eq!(altered.refilled.join(" "), refilled, "{actions}");
        }
        assert!(alter("ADD SYSTEM VERSIONING").is_none());
    }

    #[test]
    fn damaged_statements_are_followed_or_refused_without_a_panic() {
        let mut random = fastrand::Rng::with_seed(1);
        let refused = (0..10_000).filter(|round| {
            let [mut text, other] = [round % 10, round / 10 % 10].map(|at| CASES[at][0].to_owned());
            let (at, from) = (random.usize(..text.len()), random.usize(..other.len()));
            text.replace_range(at..random.usize(at..=text.len()), &other[from..]);

            let verb = ["ALTER TABLE", "RENAME TABLE", "CREATE TABLE", "UPDATE"][random.usize(..4)];
            statement::parse(Words(&tokenize(&format!("{verb} {text}"), true)), "shop");
            alter(&text).is_none()
        });
        assert!((1..10_000).contains(&refused.count()));
    }
}
