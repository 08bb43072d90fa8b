//! DuckDB as an embedded database, through the C API of its prebuilt library, which is loaded on
//! first use.

#![expect(unsafe_code, reason = "calls DuckDB's C API")]

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::ptr::null_mut;
use std::sync::OnceLock;

use flow_cdc::{Type, Value};
use flow_connector_api::{Error, Result};
use libloading::Library;

use super::destination::Column;
use super::embedded::{Connection, Parameter};

const LIBRARY_VARIABLE: &str = "THALWEG_DUCKDB_LIBRARY";
const SUCCESS: c_int = 0;

type Handle = *mut c_void;

/// `duckdb_result`: three counts and three pointers, all private.
#[repr(C)]
struct Outcome([u64; 6]);

/// Declares the functions as `duckdb.h` does, without their prefix.
macro_rules! api {
    ($($name:ident($($parameter:ty),*) $(-> $result:ty)?;)*) => {
        struct Api {
            $($name: unsafe extern "C" fn($($parameter),*) $(-> $result)?,)*
            _library: Library,
        }

        impl Api {
            fn load(path: &std::ffi::OsStr) -> Result<Self, libloading::Error> {
                // SAFETY: The operator names the library. The types are those of the stable C API, and the library outlives the pointers.
                unsafe {
                    let library = Library::new(path)?;
                    Ok(Self {
                        $($name: *library.get(concat!("duckdb_", stringify!($name), "\0").as_bytes())?,)*
                        _library: library,
                    })
                }
            }
        }
    };
}

api! {
    open_ext(*const c_char, *mut Handle, Handle, *mut *mut c_char) -> c_int;
    close(*mut Handle);
    connect(Handle, *mut Handle) -> c_int;
    disconnect(*mut Handle);
    prepare(Handle, *const c_char, *mut Handle) -> c_int;
    prepare_error(Handle) -> *const c_char;
    destroy_prepare(*mut Handle);
    bind_varchar_length(Handle, u64, *const c_char, u64) -> c_int;
    bind_blob(Handle, u64, *const c_void, u64) -> c_int;
    bind_null(Handle, u64) -> c_int;
    execute_prepared(Handle, *mut Outcome) -> c_int;
    result_error(*mut Outcome) -> *const c_char;
    rows_changed(*mut Outcome) -> u64;
    value_int64(*mut Outcome, u64, u64) -> i64;
    value_varchar(*mut Outcome, u64, u64) -> *mut c_char;
    row_count(*mut Outcome) -> u64;
    destroy_result(*mut Outcome);
    free(*mut c_void);
}

/// A library with threads of its own must never be unloaded.
fn api() -> Result<&'static Api> {
    static API: OnceLock<Api> = OnceLock::new();
    if let Some(api) = API.get() {
        return Ok(api);
    }
    let path = std::env::var_os(LIBRARY_VARIABLE);
    let path = path.unwrap_or_else(|| libloading::library_filename("duckdb"));
    let api = Api::load(&path).map_err(|cause| {
        format!("cannot load DuckDB: {cause}; install libduckdb 1.2 or later, or set {LIBRARY_VARIABLE} to its path")
    })?;
    Ok(API.get_or_init(|| api))
}

/// # Safety
/// `text` is null or a C string.
unsafe fn error(text: *const c_char) -> Error {
    // SAFETY: As the caller promises.
    let text = (!text.is_null()).then(|| unsafe { CStr::from_ptr(text) }.to_string_lossy());
    // Further lines quote the statement.
    let line = text.as_deref().and_then(|text| text.lines().next());
    let line = line.unwrap_or("unknown error");
    let message = format!("DuckDB: {line}");
    match line.split(" Error").next() {
        Some("Conversion" | "Constraint" | "Invalid Input" | "Out of Range" | "Catalog") => {
            Error::Rejected(message)
        }
        Some("Binder") if line.contains("column") && !line.contains("conflict") => {
            Error::Rejected(message)
        }
        _ if line.contains("lock") || line.contains("Conflict") => Error::Unavailable(message),
        _ => Error::Failed(message),
    }
}

/// An open DuckDB database with one connection.
pub(super) struct DuckDb {
    api: &'static Api,
    database: Handle,
    connection: Handle,
}

impl DuckDb {
    /// Runs a statement, and gives its successful result to `read`.
    fn run<T>(
        &mut self,
        sql: &str,
        parameters: &[Parameter<'_>],
        read: impl FnOnce(*mut Outcome) -> T,
    ) -> Result<T> {
        let sql = CString::new(sql).map_err(|_| "a statement contains a NUL character")?;
        let (api, mut statement, mut outcome) = (self.api, null_mut(), Outcome([0; 6]));
        // SAFETY: The connection is open, and DuckDB copies parameters. Statement and result are destroyed once, also after a failure.
        unsafe {
            let bind = |statement, index, value: &Parameter<'_>| match value {
                Parameter::Text(text) => (api.bind_varchar_length)(
                    statement,
                    index,
                    text.as_ptr().cast(),
                    text.len() as u64,
                ),
                Parameter::Bytes(bytes) => {
                    (api.bind_blob)(statement, index, bytes.as_ptr().cast(), bytes.len() as u64)
                }
                Parameter::Null => (api.bind_null)(statement, index),
            };
            let mut numbered = (1..).zip(parameters);
            let result = if (api.prepare)(self.connection, sql.as_ptr(), &mut statement) != SUCCESS
                || numbered.any(|(index, value)| bind(statement, index, value) != SUCCESS)
            {
                Err(error((api.prepare_error)(statement)))
            } else if (api.execute_prepared)(statement, &mut outcome) != SUCCESS {
                Err(error((api.result_error)(&mut outcome)))
            } else {
                Ok(read(&mut outcome))
            };
            (api.destroy_result)(&mut outcome);
            (api.destroy_prepare)(&mut statement);
            result
        }
    }
}

impl Connection for DuckDb {
    const IS_EXCLUSIVE: bool = true;

    fn open(path: &str) -> Result<Self> {
        if !path.starts_with("md:") {
            flow_state::allowed_paths::check(path)
                .map_err(|cause| format!("cannot open {path}: {cause}"))?;
        }
        let (api, mut message) = (api()?, null_mut());
        if !path.starts_with("md:") && !std::path::Path::new(path).is_file() {
            return Err(format!("the database file {path} does not exist").into());
        }
        let path = CString::new(path).map_err(|_| "`url` contains a NUL character")?;
        let mut this = Self {
            api,
            database: null_mut(),
            connection: null_mut(),
        };
        // SAFETY: All pointers are valid for the calls, and the message is ours to free.
        unsafe {
            if (api.open_ext)(path.as_ptr(), &mut this.database, null_mut(), &mut message)
                != SUCCESS
            {
                let error = error(message);
                (api.free)(message.cast());
                return Err(error);
            } else if (api.connect)(this.database, &mut this.connection) != SUCCESS {
                return Err("DuckDB: cannot connect".into());
            }
        }
        Ok(this)
    }

    fn columns(&mut self, schema: Option<&str>, table: &str) -> Result<Vec<Column>> {
        let query = "SELECT column_name, data_type, EXISTS (SELECT 1 FROM duckdb_constraints() AS k
                WHERE k.database_oid = c.database_oid AND k.table_oid = c.table_oid AND k.constraint_type = 'PRIMARY KEY'
                    AND list_contains(k.constraint_column_names, c.column_name))
            FROM duckdb_columns() AS c
            WHERE database_name = current_database() AND lower(table_name) = lower(?)
                AND lower(schema_name) = lower(coalesce(nullif(?, current_database()), current_schema()))";
        let parameters = [table.into(), schema.map_or(Parameter::Null, Into::into)];

        let api = self.api;
        // SAFETY: The result is valid during the call, and each text is ours to free.
        self.run(query, &parameters, |outcome| unsafe {
            let text = |column, row| {
                let pointer = (api.value_varchar)(outcome, column, row);
                let text = (!pointer.is_null()).then(|| CStr::from_ptr(pointer).to_string_lossy());
                let text = text.unwrap_or_default().into_owned();
                (api.free)(pointer.cast());
                text
            };
            let column = |row| Column {
                name: text(0, row),
                base_type: Type::parse(&text(1, row)),
                is_key: text(2, row) == "true",
                // Its catalog does not tell them apart. Writing to one is an error.
                is_generated: false,
                rounds_to_integer: text(1, row).ends_with("INT")
                    || text(1, row).ends_with("INTEGER"),
            };
            (0..(api.row_count)(outcome)).map(column).collect()
        })
    }

    fn bind<'a>(text: &'a str, column: &Type, parameters: &mut Vec<Parameter<'a>>) -> String {
        expression(
            Value::from_postgres(text.into(), column),
            column,
            parameters,
        )
    }

    fn execute(&mut self, sql: &str, parameters: &[Parameter<'_>]) -> Result<u64> {
        let rows_changed = self.api.rows_changed;
        // SAFETY: The result is valid during the call.
        self.run(sql, parameters, |outcome| unsafe { rows_changed(outcome) })
    }

    fn integer(&mut self, sql: &str, parameters: &[Parameter<'_>]) -> Result<i64> {
        let value = self.api.value_int64;
        // SAFETY: The result is valid during the call, which checks its bounds.
        self.run(sql, parameters, |outcome| unsafe { value(outcome, 0, 0) })
    }
}

/// A list is built from a parameter for each element, as DuckDB's versions read its text in
/// different ways.
fn expression<'a>(value: Value<'a>, column: &Type, parameters: &mut Vec<Parameter<'a>>) -> String {
    let parameter = match (value, column) {
        (Value::List(items), _) => {
            let element = match column {
                Type::List(element) => element,
                element => element,
            };
            let items = items.into_iter();
            let items = items.map(|item| expression(item, element, parameters));
            return format!("[{}]", items.collect::<Vec<_>>().join(", "));
        }
        (Value::Bytes(bytes), _) => Parameter::Bytes(bytes.into()),
        // DuckDB would ignore PostgreSQL's mark of the era.
        (Value::Text(text), Type::Date | Type::Timestamp { .. }) if text.ends_with(" BC") => {
            let rest = text.trim_end_matches(" BC");
            let (date, time) = rest.split_at(rest.find(' ').unwrap_or(rest.len()));
            Parameter::Text(format!("{date} (BC){time}").into())
        }
        (value, _) => value
            .into_postgres()
            .map_or(Parameter::Null, Parameter::Text),
    };
    parameters.push(parameter);
    "?".to_owned()
}

impl Drop for DuckDb {
    fn drop(&mut self) {
        // SAFETY: Both functions accept null handles, and nothing uses these again.
        unsafe {
            (self.api.disconnect)(&mut self.connection);
            (self.api.close)(&mut self.database);
        }
    }
}
