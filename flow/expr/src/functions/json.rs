//! Functions that read and build JSON text.

use std::collections::BTreeMap;

use flow_format::json::{Settings, supports, write_string, write_value};
use flow_model::{DataType as T, Value, Zone, decimal};
use serde_json::Value as Json;

use super::Engines::{Both, Streams};
use super::Family;
use super::string::unary;
use crate::call::Call;
use crate::call::Param::{Any, Text};
use crate::cast::convert;
use crate::json_path::{JsonPath, items, members};
use crate::text_form::{to_text, utf8};
use crate::{Expr, ExprKind, Result};

pub(super) const FUNCTIONS: Family = &[
    (&["IS JSON"], Both, |c| {
        c.takes(&[Text, Text])?
            .nullable(T::Boolean, 0, |a| Ok(is_json(a[0].as_str(), a[1].as_str())))
    }),
    (&["JSON_EXISTS"], Streams, exists),
    (&["JSON_VALUE"], Streams, value),
    (&["JSON_QUERY"], Streams, query),
    (&["JSON_OBJECT", "JSON_ARRAY"], Streams, construct),
    (&["JSON_STRING"], Streams, serialize),
    (&["JSON"], Both, |c| {
        c.takes(&[Text])?
            .fallible(T::String, |a, _| match a[0].as_str().trim() {
                "" => Ok(Value::Null),
                json if is_json(json, "VALUE") => Ok(utf8(&normalize(json, 0)?)),
                text => Err(format!("'{text:.100}' is not JSON")),
            })
    }),
    (&["JSON_QUOTE"], Streams, |c| unary(c, T::String, quote)),
    (&["JSON_UNQUOTE"], Streams, |c| unary(c, T::String, unquote)),
];

/// How deeply the result of JSON_QUERY may nest.
const DEPTH_MAX: usize = 128;

/// Quotes a string, and also escapes the slash and everything beyond ASCII.
fn quote(text: &str) -> Value {
    let mut out = String::new();
    for unit in Json::from(text).to_string().encode_utf16() {
        match u8::try_from(unit) {
            Ok(b'/') => out += r"\/",
            Ok(ascii @ ..0x80) => out.push(ascii.into()),
            _ => out += &format!(r"\u{unit:04x}"),
        }
    }
    out.into()
}

fn unquote(json: &str) -> Value {
    // Flink checks only the first string of the text, so later quotes need no backslash.
    let mut strings = serde_json::Deserializer::from_str(json).into_iter::<String>();
    let inner = json
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'));
    let Some(inner) = inner.filter(|_| matches!(strings.next(), Some(Ok(_)))) else {
        return json.into();
    };

    let (mut literal, mut is_escaped) = (String::from('"'), false);
    for c in inner.chars() {
        if c == '"' && !is_escaped {
            literal.push('\\');
        }
        is_escaped = c == '\\' && !is_escaped;
        literal.push(c);
    }
    literal.push('"');
    serde_json::from_str::<String>(&literal)
        .as_deref()
        .unwrap_or(json)
        .into()
}

/// A string without its quotes, or a number as Java's `BigDecimal` writes it.
fn scalar_text(json: &str) -> Value {
    let number = || {
        let (mantissa, exponent) = json.split_once(['e', 'E']).unwrap_or((json, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits: i128 = [whole, fraction].concat().parse().ok()?;
        let scale = fraction.len() as i64 - i64::from(exponent.parse::<i32>().ok()?);
        let mut out = Vec::new();
        if scale >= 0 {
            decimal::write(
                &mut out,
                (digits, scale.try_into().ok()?),
                decimal::Notation::Java,
            );
        } else {
            let places = digits.unsigned_abs().checked_ilog10().unwrap_or(0);
            decimal::write(&mut out, (digits, places as u8), decimal::Notation::Plain);
            out.extend(format!("E+{}", i64::from(places) - scale).bytes());
        }
        Some(utf8(&out))
    };
    number().unwrap_or_else(|| unquote(json))
}

fn is_json(text: &str, kind: &str) -> bool {
    serde_json::from_str::<Json>(text).is_ok_and(|json| match kind {
        "OBJECT" => json.is_object(),
        "ARRAY" => json.is_array(),
        "SCALAR" => !json.is_object() && !json.is_array(),
        _ => true,
    })
}

/// The result of an ON EMPTY or ON ERROR clause.
fn fallback(mode: &Value, default: &Value, cause: &str) -> Result<Value> {
    Ok(match mode.as_str() {
        "ERROR" => return Err(format!("cannot evaluate a JSON path: {cause}")),
        "DEFAULT" => default.clone(),
        "TRUE" => true.into(),
        "FALSE" => false.into(),
        "EMPTY ARRAY" => "[]".into(),
        "EMPTY OBJECT" => "{}".into(),
        _ => Value::Null,
    })
}

fn exists(call: Call) -> Result<Expr> {
    let path = call.pattern(1, "", JsonPath::new)?;
    call.takes(&[Text; 3])?.fallible(T::Boolean, move |a, _| {
        match path.with(a, |path| path.select(a[0].as_str()))? {
            Ok(found) => Ok(found.is_some().into()),
            Err(cause) => fallback(&a[2], &Value::Null, &cause),
        }
    })
}

fn value(call: Call) -> Result<Expr> {
    let mut call = call.takes(&[Text, Text, Any, Text, Any, Text, Any])?;
    let (path, result) = (call.pattern(1, "", JsonPath::new)?, call.type_of(2));
    call.require(result.is_numeric() || matches!(result, T::String | T::Boolean))?;
    call.parameters = format!(" RETURNING {result}");
    call.convert(4, &result)?;
    call.convert(6, &result)?;
    call.nullable(result.clone(), 2, move |a| {
        let found = path.with(a, |path| path.expect(path.select(a[0].as_str())?, true))?;
        let converted = match found {
            Ok(None) => return fallback(&a[3], &a[4], "the result is empty"),
            Ok(Some(json)) => convert(&scalar_text(&json), &T::String, &result, Zone::UTC),
            Err(cause) => Err(cause),
        };
        converted.or_else(|cause| fallback(&a[5], &a[6], &cause))
    })
}

fn query(call: Call) -> Result<Expr> {
    let mut call = call.takes(&[Text, Text, Any, Text, Text, Text])?;
    let (path, result) = (call.pattern(1, "", JsonPath::new)?, call.type_of(2));
    let is_array = result == T::array(T::String);
    call.require(is_array || result == T::String)?;
    call.parameters = format!(" RETURNING {result}");
    call.nullable(result, 2, move |a| {
        let wrap = |json: String| match (a[3].as_str(), json.starts_with('[')) {
            ("UNCONDITIONAL", _) | ("CONDITIONAL", false) => format!("[{json}]"),
            _ => json,
        };
        let text = match path.with(a, |path| {
            path.expect(path.select(a[0].as_str())?.map(wrap), false)
        })? {
            Ok(Some(json)) => normalize(&json, 0)
                .map(|text| utf8(&text))
                .or_else(|cause| fallback(&a[5], &Value::Null, &cause)),
            Ok(None) => fallback(&a[4], &Value::Null, "the result is empty"),
            Err(cause) => fallback(&a[5], &Value::Null, &cause),
        }?;
        let element = |json: &str| {
            if json == "null" {
                Value::Null
            } else {
                scalar_text(json)
            }
        };
        Ok(match text.as_str() {
            _ if !is_array => text,
            json if json.starts_with('[') => {
                items(json).iter().map(|item| element(item.get())).collect()
            }
            _ => Value::Null,
        })
    })
}

/// Removes white space and sorts members.
fn normalize(json: &str, depth: usize) -> Result<Vec<u8>> {
    match json.bytes().next() {
        _ if depth > DEPTH_MAX => Err(format!("the value nests deeper than {DEPTH_MAX} levels")),
        Some(b'{') => object(
            members(json)
                .iter()
                .map(|(name, value)| (name.as_str(), normalize(value.get(), depth + 1))),
        ),
        Some(b'[') => array(
            items(json)
                .iter()
                .map(|item| normalize(item.get(), depth + 1)),
        ),
        Some(b'"') => encode(&unquote(json), &T::String),
        _ => Ok(json.into()),
    }
}

/// A DOUBLE as Java writes it after a conversion to `BigDecimal`: `0.00010`, `2.0E+7`.
fn double_text(number: f64) -> String {
    let text = to_text(&(number + 0.0).into(), &T::Double, Zone::UTC);
    let (mantissa, exponent) = text
        .as_str()
        .split_once('E')
        .unwrap_or((text.as_str(), "0"));
    let exponent: isize = exponent.parse().unwrap_or_default();
    let places = mantissa
        .bytes()
        .rev()
        .take_while(u8::is_ascii_digit)
        .count();
    match places.checked_add_signed(-exponent) {
        Some(scale) if exponent >= -6 => format!("{:.scale$}", number + 0.0),
        _ => format!("{mantissa}E{exponent:+}"),
    }
}

/// Unlike the `json` format, the functions sort the members of objects.
fn encode(value: &Value, data_type: &T) -> Result<Vec<u8>> {
    match (value, data_type) {
        (Value::Decimal(digits), _) => {
            let mut out = Vec::new();
            decimal::write(
                &mut out,
                (*digits, data_type.scale()),
                decimal::Notation::Java,
            );
            Ok(out)
        }
        (Value::Double(number), _) if number.is_finite() => Ok(double_text(*number).into()),
        (Value::List(values), T::Array(element)) => {
            array(values.iter().map(|value| encode(value, element)))
        }
        (Value::List(values), T::Row(fields)) => object(
            fields
                .iter()
                .zip(values.iter())
                .map(|(field, value)| (field.name.as_str(), encode(value, &field.data_type))),
        ),
        (Value::Map(entries), T::Map(_, element)) => object(
            entries
                .iter()
                .map(|(key, value)| (key.as_str(), encode(value, element))),
        ),
        _ => {
            let (mut out, mut settings) = (Vec::new(), Settings::default());
            settings.iso = true;
            write_value(&mut out, value, data_type, &settings)
                .map_err(|error| error.to_string())?;
            Ok(out)
        }
    }
}

fn array(items: impl Iterator<Item = Result<Vec<u8>>>) -> Result<Vec<u8>> {
    Ok([
        b"[",
        &items.collect::<Result<Vec<_>>>()?.join(&b',')[..],
        b"]",
    ]
    .concat())
}

fn object<'a>(members: impl Iterator<Item = (&'a str, Result<Vec<u8>>)>) -> Result<Vec<u8>> {
    let mut out = vec![b'{'];
    for (name, value) in members.collect::<BTreeMap<_, _>>() {
        if out.len() > 1 {
            out.push(b',');
        }
        write_string(&mut out, name);
        out.push(b':');
        out.extend(value?);
    }
    out.push(b'}');
    Ok(out)
}

fn serialize(call: Call) -> Result<Expr> {
    let input = call.type_of(0);
    call.require(supports(&input))?;
    call.takes(&[Any])?
        .fallible(T::String, move |a, _| Ok(utf8(&encode(&a[0], &input)?)))
}

fn construct(call: Call) -> Result<Expr> {
    let (is_object, keep_nulls) = (call.name == "JSON_OBJECT", call.keyword(0) == "NULL");
    call.require(call.args.iter().all(|arg| supports(&arg.data_type)))?;
    call.require(
        !is_object
            || call.args.len() % 2 == 1
                && call
                    .args
                    .iter()
                    .skip(1)
                    .step_by(2)
                    .all(|key| key.data_type == T::String),
    )?;
    call.lazy(T::String, move |args, row, context| {
        let values = args
            .iter()
            .map(|arg| arg.eval(row, context))
            .collect::<Result<Vec<_>>>()?;
        let kept = (1..args.len()).filter(|at| keep_nulls || !values[*at].is_null());
        let item = |at: usize| match &args[at].kind {
            // A nested constructor gives JSON, not a string.
            ExprKind::Call(function, _)
                if matches!(function.name, "JSON_OBJECT" | "JSON_ARRAY" | "JSON")
                    && !values[at].is_null() =>
            {
                Ok(values[at].as_bytes().to_vec())
            }
            _ => encode(&values[at], &args[at].data_type),
        };
        let text = if is_object {
            object(
                kept.filter(|at| at % 2 == 0)
                    .map(|at| (values[at - 1].as_str(), item(at))),
            )
        } else {
            array(kept.map(item))
        };
        Ok(utf8(&text?))
    })
}
