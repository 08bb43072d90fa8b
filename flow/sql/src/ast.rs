//! The syntax tree.

use flow_expr::Expr;
use flow_model::{DataType, Field, Options};
use flow_plan::{Frame, JoinKind, Position, Quantifier};

/// With an operator appended, the name of a call around the left side of `x > ANY (query)`.
pub(crate) const ANY: &str = "ANY ";

/// The name of a call whose argument is the text of a literal that only queries have.
pub(crate) const VERBATIM: &str = "this literal";
/// The name of a cast to a type that only queries have. Its second argument is the text of the type.
pub(crate) const OTHER_CAST: &str = "this cast";

/// An identifier with its qualifiers and its position.
#[derive(Clone)]
pub(crate) struct Name {
    pub(crate) text: String,
    /// The catalog and database, as far as they are written before it.
    pub(crate) qualifiers: Vec<String>,
    pub(crate) position: Position,
}

/// One statement of a script.
#[derive(Clone)]
pub(crate) enum Statement {
    Create {
        name: Name,
        if_missing: bool,
        /// `CREATE OR REPLACE`.
        replaces: bool,
        is_temporary: bool,
        object: Object,
    },
    CreateFunction(Name, crate::FunctionDefinition),
    Function(FunctionStatement),
    AddJar(String),
    Drop {
        name: Name,
        /// False for `DROP VIEW` and `DROP TEMPORARY`.
        is_permanent_table: bool,
        cascades: bool,
        if_exists: bool,
    },
    Alter {
        name: Name,
        if_exists: bool,
        change: Change,
    },
    Namespace(Namespace, Name, NamespaceAction),
    Insert {
        table: Name,
        hints: Options,
        /// The values of `PARTITION (…)`.
        partition: Vec<(Name, Term)>,
        columns: Vec<Name>,
        query: Query,
    },
    Query(Query),
    Set(String, Option<String>),
    /// `RESET` without a key.
    ResetAll,
    /// The brackets of a statement set, and statements that only show something in a terminal.
    NoEffect,
}

/// A statement about a function in a Java class or a PyFlink module.
#[derive(Clone)]
pub(crate) struct FunctionStatement {
    pub(crate) name: Name,
    pub(crate) kind: FunctionKind,
    pub(crate) action: FunctionAction,
    /// `IF EXISTS` or `IF NOT EXISTS`.
    pub(crate) is_lenient: bool,
    pub(crate) jars: Vec<String>,
}

/// Functions of different kinds may have the same name. The first kind wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FunctionKind {
    System,
    Temporary,
    Catalog,
}

/// What a statement does to a Java or PyFlink function.
#[derive(Clone)]
pub(crate) enum FunctionAction {
    Create(crate::FlinkFunction),
    Replace(crate::FlinkFunction),
    Alter(crate::FlinkFunction),
    Drop,
}

/// What an `ALTER` statement does to a table or a view.
#[derive(Clone)]
pub(crate) enum Change {
    Rename(Name),
    RenameColumn(Name, Name),
    /// `ALTER VIEW … AS`.
    Query(Box<Query>),
    Set(Options),
    Reset(Vec<String>),
    /// `ADD`, or `MODIFY` if the flag is set.
    Define(Box<TableDefinition>, bool),
    DropColumns(Vec<Name>),
    DropWatermark,
    DropPrimaryKey,
}

/// Whether a statement is about a catalog or a database.
#[derive(Clone, Copy)]
pub(crate) enum Namespace {
    Catalog,
    Database,
}

/// What a statement does to a catalog or a database.
#[derive(Clone)]
pub(crate) enum NamespaceAction {
    Create { if_missing: bool, options: Options },
    Drop { if_exists: bool, cascade: bool },
    Use,
}

/// The table or view that a `CREATE` statement defines.
#[derive(Clone)]
pub(crate) enum Object {
    Table {
        definition: Box<TableDefinition>,
        like: Option<Like>,
        query: Option<Box<Query>>,
    },
    View(Vec<Name>, Box<Query>),
}

/// The table, and pairs such as `EXCLUDING`, `OPTIONS`.
#[derive(Clone)]
pub(crate) struct Like(
    pub(crate) Name,
    pub(crate) Vec<(&'static str, &'static str)>,
);

/// The columns, constraints and options of a declared table.
#[derive(Clone, Default)]
pub(crate) struct TableDefinition {
    pub(crate) columns: Vec<(Name, ColumnDefinition)>,
    pub(crate) comment: Option<String>,
    /// The comments of columns, by column name.
    pub(crate) column_comments: Vec<(String, String)>,
    pub(crate) watermark: Option<(Name, Term)>,
    pub(crate) primary_key: Vec<Name>,
    pub(crate) partition_keys: Vec<Name>,
    /// In `ALTER TABLE`, each column that has `FIRST` or `AFTER`, with the one that it follows.
    pub(crate) placements: Vec<(Name, Option<Name>)>,
    pub(crate) options: Options,
    pub(crate) position: Position,
    /// The rules of the statements that read the table.
    pub(crate) rules: crate::planner::Rules,
    /// Whether `LIKE` has made it of a table of the cluster, which it still reads.
    pub(crate) is_like_imported: bool,
    /// The columns of text that have another type in their database.
    pub(crate) source_types: Vec<(String, flow_model::SourceType)>,
    /// The lengths that the cluster enforces, by column.
    pub(crate) lengths: std::collections::BTreeMap<String, crate::Length>,
}

/// A stored or a computed column.
#[derive(Clone)]
pub(crate) enum ColumnDefinition {
    Stored {
        declared: Declared,
        metadata: Option<String>,
        is_virtual: bool,
    },
    Computed(Term),
}

/// A type as it is written.
#[derive(Clone)]
pub(crate) struct Declared {
    pub(crate) data_type: DataType,
    /// The length of a string type, and whether it is fixed.
    pub(crate) length: Option<(usize, bool)>,
    pub(crate) nullable: bool,
    /// The value of [`Field::required_elements`] for this type.
    pub(crate) required_elements: u32,
    /// The types of its fields, its elements, or its keys and values, if they were written.
    pub(crate) members: Vec<Self>,
    /// The type as Flink prints it, with all lengths and without its own `NOT NULL`.
    pub(crate) summary: String,
    /// Whether it, or its innermost element, is spelled `VARCHAR` rather than `TEXT` or `STRING`.
    pub(crate) is_varchar: bool,
}

/// A query with its `WITH`, `ORDER BY` and `LIMIT` clauses.
#[derive(Clone)]
pub(crate) struct Query {
    pub(crate) with: Vec<(Name, Vec<Name>, Query)>,
    pub(crate) body: Body,
    pub(crate) order: Vec<Order>,
    pub(crate) limit: Option<usize>,
    pub(crate) offset: usize,
    /// Its tokens, if it has the grammar of queries and no other query encloses it.
    pub(crate) tokens: Option<std::sync::Arc<crate::parse::Parser>>,
    pub(crate) position: Position,
}

/// The part of a query that produces its rows.
#[derive(Clone)]
pub(crate) enum Body {
    Select(Box<Select>),
    Values(Vec<Vec<Term>>),
    /// `UNION`, or `UNION ALL` if the flag is set.
    Union(Vec<Body>, bool),
    /// `INTERSECT` or `EXCEPT`. With the flag, `ALL`.
    Compare(&'static str, Box<[Body; 2]>, bool),
    Nested(Box<Query>),
}

/// The clauses of one `SELECT`.
#[derive(Clone, Default)]
pub(crate) struct Select {
    pub(crate) distinct: bool,
    pub(crate) distinct_on: Vec<Term>,
    pub(crate) items: Vec<(Term, Option<Name>)>,
    pub(crate) from: Vec<Joined>,
    pub(crate) filter: Option<Term>,
    pub(crate) group: Option<Vec<Term>>,
    pub(crate) having: Option<Term>,
    pub(crate) windows: Vec<(Name, Window)>,
    pub(crate) qualify: Option<Term>,
}

/// An item of `FROM`, and how it joins the items before it.
#[derive(Clone)]
pub(crate) struct Joined {
    pub(crate) kind: JoinKind,
    pub(crate) table: TableRef,
    pub(crate) as_of: Option<Term>,
    pub(crate) alias: Option<Name>,
    pub(crate) columns: Vec<Name>,
    pub(crate) on: Option<Term>,
    pub(crate) using: Vec<Name>,
    pub(crate) is_natural: bool,
    pub(crate) follows_comma: bool,
    /// What a `STATE_TTL` hint says of it.
    pub(crate) ttl_ms: Option<i64>,
    /// What a `LOOKUP` hint says of it.
    pub(crate) retry: Option<flow_plan::Retry>,
    pub(crate) position: Position,
}

/// An item of a `FROM` clause.
#[derive(Clone)]
pub(crate) enum TableRef {
    Named(Name, Options),
    Query(Box<Query>),
    Lateral(Box<Query>),
    /// Joins in parentheses.
    Joins(Vec<Joined>),
    /// `UNNEST`, with `WITH ORDINALITY` if the flag is set.
    Unnest(Term, bool),
    /// A call of a table function.
    Function(Term),
    Recognize(Box<Recognize>),
    Windows {
        function: &'static str,
        input: Box<TableRef>,
        partition: Vec<Name>,
        time: Name,
        intervals: Vec<Term>,
    },
}

/// `MATCH_RECOGNIZE`.
#[derive(Clone)]
pub(crate) struct Recognize {
    pub(crate) input: TableRef,
    pub(crate) partition: Vec<Term>,
    pub(crate) order: Vec<Order>,
    pub(crate) measures: Vec<(Name, Term)>,
    pub(crate) after: AfterMatch,
    pub(crate) variables: Vec<(Name, Quantifier)>,
    pub(crate) within: Option<Term>,
    pub(crate) definitions: Vec<(Name, Term)>,
    pub(crate) position: Position,
}

/// The clause `AFTER MATCH SKIP`.
#[derive(Clone)]
pub(crate) enum AfterMatch {
    PastLastRow,
    ToNextRow,
    ToFirst(Name),
    ToLast(Name),
}

/// One key of an `ORDER BY` clause.
#[derive(Clone)]
pub(crate) struct Order {
    pub(crate) term: Term,
    pub(crate) descending: bool,
    pub(crate) nulls_first: bool,
}

/// The window of an `OVER` clause.
#[derive(Clone)]
pub(crate) enum Window {
    Named(Name),
    Inline {
        partition: Vec<Term>,
        order: Vec<Order>,
        /// The frame, if Flink has it.
        frame: Option<Frame>,
        /// The frame of a statement that may have been written as a query.
        bounds: Option<Box<Bounds>>,
        /// The window that it extends.
        base: Option<Name>,
    },
}

/// Any frame of a window.
#[derive(Clone)]
pub(crate) struct Bounds {
    /// `ROWS`, `RANGE` or `GROUPS`.
    pub(crate) unit: &'static str,
    pub(crate) ends: [Bound; 2],
}

/// The start or the end of a frame.
#[derive(Clone)]
pub(crate) enum Bound {
    Unbounded,
    Current,
    /// `PRECEDING`, or `FOLLOWING` if the flag is set.
    Distance(Term, bool),
}

/// An expression whose names are not resolved.
#[derive(Clone)]
pub(crate) struct Term {
    pub(crate) kind: TermKind,
    pub(crate) args: Vec<Term>,
    pub(crate) position: Position,
}

/// The kind of an expression whose names are not resolved yet.
#[derive(Clone)]
pub(crate) enum TermKind {
    Name(String),
    /// A field of its argument, or a column of the table that its argument names.
    Member(String),
    /// `*`, or with an argument `t.*`.
    Star,
    /// In a query, the argument of an interval or a time is its text.
    Literal(Box<Expr>),
    Call(Box<Call>),
    /// `CAST`, or `TRY_CAST` if the flag is set. In a query, the text of the type is its second argument.
    Cast(Box<Declared>, bool),
    /// A scalar subquery, or with an argument `x IN (…)`.
    Query(Box<Query>),
    Exists(Box<Query>),
}

/// The name and the modifiers of a function call.
#[derive(Clone, Default)]
pub(crate) struct Call {
    pub(crate) name: String,
    /// The name as the script has it. An operator has none.
    pub(crate) written: Option<Name>,
    pub(crate) distinct: bool,
    pub(crate) filter: Option<Term>,
    pub(crate) over: Option<Window>,
    /// The order in which an aggregate gets its rows.
    pub(crate) order: Vec<Order>,
    /// Whether that order is written as `WITHIN GROUP`.
    pub(crate) is_within_group: bool,
}

impl Statement {
    /// `CREATE TABLE name AS query`.
    pub(crate) fn storing(query: Query, name: &str) -> Self {
        let position = query.position;
        Self::Create {
            name: Name {
                text: name.to_owned(),
                qualifiers: Vec::new(),
                position,
            },
            if_missing: false,
            replaces: false,
            is_temporary: false,
            object: Object::Table {
                definition: Box::new(TableDefinition {
                    position,
                    ..TableDefinition::default()
                }),
                like: None,
                query: Some(Box::new(query)),
            },
        }
    }
}

impl Declared {
    /// A type without lengths, which takes NULL.
    pub(crate) fn plain(data_type: DataType) -> Self {
        Self {
            is_varchar: false,
            summary: data_type.to_string(),
            data_type,
            length: None,
            nullable: true,
            required_elements: 0,
            members: Vec::new(),
        }
    }

    /// The summary with its own `NOT NULL`.
    pub(crate) fn full_summary(&self) -> String {
        let suffix = if self.nullable { "" } else { " NOT NULL" };
        format!("{}{suffix}", self.summary)
    }

    pub(crate) fn field(self, name: String) -> Field {
        Field {
            name,
            data_type: self.data_type,
            nullable: self.nullable,
            required_elements: self.required_elements,
        }
    }
}

impl Joined {
    /// What qualifies its columns.
    pub(crate) fn name(&self) -> Option<&Name> {
        match (&self.alias, &self.table) {
            (None, TableRef::Named(name, _)) => Some(name),
            (alias, _) => alias.as_ref(),
        }
    }
}

impl Term {
    pub(crate) fn call(name: &str, args: Vec<Self>, position: Position) -> Self {
        Self {
            kind: TermKind::Call(Box::new(Call {
                name: name.to_owned(),
                ..Call::default()
            })),
            args,
            position,
        }
    }

    /// The name of the function or operator, or nothing.
    pub(crate) fn function(&self) -> &str {
        if let TermKind::Call(call) = &self.kind {
            &call.name
        } else {
            ""
        }
    }

    /// The text of an argument that is a string or a keyword, or nothing.
    pub(crate) fn text_at(&self, index: usize) -> &str {
        match self.args.get(index).map(|it| &it.kind) {
            Some(TermKind::Literal(literal)) => literal.as_literal().map_or("", |it| it.as_str()),
            _ => "",
        }
    }

    /// The value of an integer or interval literal of this type.
    pub(crate) fn constant(&self, data_type: &DataType) -> Option<i64> {
        let TermKind::Literal(literal) = &self.kind else {
            return None;
        };
        let flow_expr::ExprKind::Literal(value) = &literal.kind else {
            return None;
        };
        (literal.data_type == *data_type).then(|| value.as_int())
    }
}
