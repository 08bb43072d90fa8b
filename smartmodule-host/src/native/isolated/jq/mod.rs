//! `jq`, and `jaq` as Fluvio's hub has it. Only `jq` follows the program jq where the library differs.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "each function takes a few kinds of values"
)]

mod dialect;
mod patterns;

use std::cell::Cell;

use jaq_core::data::{DataT, HasLut};
use jaq_core::load::parse::Def;
use jaq_core::load::{self, Arena, File, Loader};
use jaq_core::native::{self, Fun, bome, v};
use jaq_core::{Compiler, Ctx, Error, Filter, Lut, Vars};
use jaq_json::{Num, Val};
use serde::de::IgnoredAny;

use super::child::stop;
use super::frames::Limit;
use crate::limits::{JSON_DEPTH_MAX, jq_steps_max};
use crate::module::Parameters;

/// Without quotes, a comma in a filter begins another parameter.
const QUOTE: &str = "quote the filter, as in jq(filter: '{a: .x, b: .y}')";
const NO_IMPORTS: &str = "modules cannot be imported";
/// A view gives the same result on nodes in different time zones.
const IN_UTC: &str = "def localtime: gmtime; def strflocaltime(f): strftime(f);";

/// A compiled filter.
pub(super) struct Jq {
    code: String,
    filter: Filter<Metered>,
    /// The library keeps its own rules, and no result or several results become an array.
    is_fluvios: bool,
}

/// Tells the interpreter to carry an [`Evaluation`].
struct Metered;

impl DataT for Metered {
    type V<'a> = Val;
    type Data<'a> = &'a Evaluation<'a>;
}

/// A run of the filter over one record.
struct Evaluation<'a> {
    lut: &'a Lut<Metered>,
    steps_left: Cell<u64>,
    timestamp: i64,
    is_fluvios: bool,
}

impl<'a> HasLut<'a, Metered> for &'a Evaluation<'a> {
    /// The interpreter calls this for each term that it evaluates. Unlike CPU time, that count is the
    /// same at every read of a view.
    fn lut(&self) -> &'a Lut<Metered> {
        let left = self.steps_left.get().checked_sub(1);
        self.steps_left
            .set(left.unwrap_or_else(|| stop(Limit::Terms)));
        self.lut
    }
}

impl Jq {
    /// Returns `None` for the name of another step.
    pub(super) fn new(name: &str, parameters: &Parameters) -> Result<Option<Self>, String> {
        if !matches!(name, "jq" | "jaq") {
            return Ok(None);
        }
        let code = parameters.get("filter");
        let code = code.ok_or_else(|| format!("the parameter `filter` is required; {QUOTE}"))?;
        // Files for early releases of Fluvio have `invoke`, which modules ignore.
        let is_unknown = |name: &&String| !matches!(name.as_str(), "filter" | "invoke");
        if let Some(unknown) = parameters.keys().find(is_unknown) {
            return Err(format!("unknown parameter `{unknown}`; {QUOTE}"));
        }
        let is_fluvios = name == "jaq";
        Ok(Some(Self {
            code: code.clone(),
            filter: compile(code, is_fluvios).map_err(|cause| format!("`filter`: {cause}"))?,
            is_fluvios,
        }))
    }

    /// Refuses a new filter with an invalid pattern. A stored one still runs, since only the records
    /// that reach the pattern fail.
    pub(super) fn check(&self) -> Result<(), String> {
        let mut filter = load::parse(&self.code, |parser| parser.term()).unwrap_or_default();
        patterns::check(&mut filter).map_err(|cause| format!("`filter`: {cause}"))
    }

    /// The record's new value, or none if the record is dropped.
    pub(super) fn apply(&self, timestamp: i64, value: &[u8]) -> Result<Option<Vec<u8>>, String> {
        let evaluation = Evaluation {
            lut: &self.filter.lut,
            steps_left: Cell::new(jq_steps_max(value.len())),
            timestamp,
            is_fluvios: self.is_fluvios,
        };
        let context = Ctx::<Metered>::new(&evaluation, Vars::new([]));
        let mut results = Vec::new();
        for result in self.filter.id.run((context, parse(value)?)) {
            results.push(result.map_err(|exception| match exception.get_err() {
                Ok(error) => error.to_string(),
                Err(_) => "the filter halted".to_owned(),
            })?);
            if results.len() > 1 && !self.is_fluvios {
                return Err(
                    "the filter has several results; collect them with [ ], and add \
                            the step array-map-json to make a record of each"
                        .to_owned(),
                );
            }
        }
        let result = match <[Val; 1]>::try_from(results) {
            Ok([only]) => only,
            Err(all) if self.is_fluvios => Val::from_iter(all),
            Err(_) => return Ok(None),
        };
        let mut json = Vec::with_capacity(value.len());
        write(&result, self.is_fluvios, &mut json)?;
        Ok(Some(json))
    }
}

fn compile(code: &str, is_fluvios: bool) -> Result<Filter<Metered>, String> {
    let Some(filter) = load::parse(code, |parser| parser.term()) else {
        // The loader finds the cause. All else that it accepts begins with an import.
        return link(code, Vec::new()).and_then(|_| Err(NO_IMPORTS.to_owned()));
    };
    if is_fluvios {
        link(code, Vec::new())
    } else {
        link(dialect::MAIN, dialect::definitions(filter))
    }
}

fn link<'s>(code: &'s str, own: Vec<Def<&'s str>>) -> Result<Filter<Metered>, String> {
    let common = [IN_UTC, patterns::DEFINITIONS].map(|text| {
        load::parse(text, |parser| parser.defs()).expect("the tests parse the definitions")
    });
    let library = jaq_core::defs().chain(jaq_std::defs());
    let mut definitions: Vec<Def<&str>> = library.chain(jaq_json::defs()).collect();
    definitions.extend(common.into_iter().flatten().chain(own));
    let loader = Loader::new(definitions);
    let arena = Arena::default();
    let modules = loader.load(&arena, File { code, path: () });
    let modules = modules.map_err(|errors| {
        let expected = errors.iter().find_map(|(_, error)| match error {
            load::Error::Io(_) => None,
            load::Error::Lex(all) => all.first().map(|(what, at)| (what.as_str(), *at)),
            load::Error::Parse(all) => all.first().map(|(what, at)| (what.as_str(), *at)),
        });
        match expected {
            Some((what, "")) => format!("expected {what} at the end"),
            Some((what, at)) => format!("expected {what} at `{at}`"),
            None => NO_IMPORTS.to_owned(),
        }
    })?;
    let compiled = Compiler::default().with_funs(functions()).compile(modules);
    compiled.map_err(|errors| {
        let undefined = errors.iter().flat_map(|(_, undefined)| undefined);
        let texts = undefined.map(|(name, kind)| format!("there is no {} `{name}`", kind.as_str()));
        Vec::from_iter(texts).join(", ")
    })
}

/// The library's functions, except that they see no environment, and the record's timestamp as the time.
fn functions() -> impl Iterator<Item = Fun<Metered>> {
    let env = native::run::<Metered>(("env", v(0), |_| {
        bome(Ok(Val::obj(jaq_json::Map::default())))
    }));
    let now = native::run::<Metered>(("now", v(0), |(context, _)| {
        bome(Ok(Val::from(context.data().timestamp as f64 / 1e3)))
    }));
    // The library's gives no result for an empty text, so that `tonumber` would drop the record.
    let from_json = native::run::<Metered>(("fromjson", v(0), |(_, text)| {
        bome(match &text {
            Val::TStr(bytes) => jaq_json::read::parse_single(bytes)
                .map_err(|cause| Error::str(format_args!("cannot parse {text} as JSON: {cause}"))),
            _ => Err(Error::typ(text, "string")),
        })
    }));
    let library = jaq_core::funs().chain(jaq_std::funs());
    let library = library.chain(jaq_json::funs());
    let mut all = vec![env, now, from_json];
    all.extend(
        dialect::functions()
            .into_iter()
            .chain(patterns::functions()),
    );
    let own = Vec::from_iter(all.iter().map(|(name, ..)| *name));
    library
        .filter(move |(name, ..)| !own.contains(name))
        .chain(all)
}

/// The library's parser keeps numbers exact, but it accepts more than JSON, and any depth.
fn parse(value: &[u8]) -> Result<Val, String> {
    let text = flow_transforms::json::decode(value)?;
    flow_transforms::json::parse::<IgnoredAny>(&text)?;
    if is_too_deep(text.as_bytes()) {
        return Err(format!("the JSON has more than {JSON_DEPTH_MAX} levels"));
    }
    jaq_json::read::parse_single(text.as_bytes()).map_err(|cause| format!("invalid JSON: {cause}"))
}

fn is_too_deep(json: &[u8]) -> bool {
    let (mut depth, mut in_string, mut bytes) = (0, false, json.iter());
    while let Some(byte) = bytes.next() {
        match (byte, in_string) {
            (b'\\', _) => drop(bytes.next()),
            (b'"', _) => in_string = !in_string,
            (b'[' | b'{', false) if depth == JSON_DEPTH_MAX => return true,
            (b'[' | b'{', false) => depth += 1,
            (b']' | b'}', false) => depth -= 1,
            _ => {}
        }
    }
    false
}

/// The library prints values that JSON does not have. This writes them as jq does.
fn write(value: &Val, is_fluvios: bool, json: &mut Vec<u8>) -> Result<(), String> {
    let whole = dialect::whole(value).filter(|_| !is_fluvios);
    match whole.as_ref().unwrap_or(value) {
        Val::Null | Val::Bool(_) => json.extend(value.to_string().bytes()),
        Val::Num(number) => {
            let text = number.to_string();
            if matches!(number, Num::Int(_)) || serde_json::from_str::<IgnoredAny>(&text).is_ok() {
                json.extend(text.bytes());
            } else {
                let float = text.parse().unwrap_or(f64::NAN).clamp(f64::MIN, f64::MAX);
                serde_json::to_writer(json, &float).map_err(|cause| cause.to_string())?;
            }
        }
        Val::BStr(bytes) | Val::TStr(bytes) => {
            let text = String::from_utf8_lossy(bytes);
            serde_json::to_writer(json, &text).map_err(|cause| cause.to_string())?;
        }
        Val::Arr(elements) => {
            json.push(b'[');
            for (at, element) in elements.iter().enumerate() {
                json.extend((at > 0).then_some(b','));
                write(element, is_fluvios, json)?;
            }
            json.push(b']');
        }
        Val::Obj(members) => {
            json.push(b'{');
            for (at, (name, member)) in members.iter().enumerate() {
                if !matches!(name, Val::TStr(_) | Val::BStr(_)) {
                    return Err(format!("the object key {name} is not a string"));
                }
                json.extend((at > 0).then_some(b','));
                write(name, is_fluvios, json)?;
                json.push(b':');
                write(member, is_fluvios, json)?;
            }
            json.push(b'}');
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn compiled(name: &str, filter: &str) -> Result<Jq, String> {
        let parameters = Parameters::from([("filter".to_owned(), filter.to_owned())]);
        Jq::new(name, &parameters).map(Option::unwrap)
    }

    pub(super) fn run(name: &str, filter: &str, value: &str) -> Result<Option<String>, String> {
        let jq = compiled(name, filter)?;
        let value = jq.apply(1_700_000_000_500, value.as_bytes())?;
        Ok(value.map(|value| String::from_utf8(value).unwrap()))
    }

    #[test]
    fn results_are_json_and_numbers_stay_exact() {
        let exact = r#"{"b":123456789012345678901234567890,"a":0.10000000000000000001,"c":"\"\n"}"#;
        for (filter, value, expected) in [
            (".", exact, exact),
            (
                "{lat: .p.lat, x}",
                r#"{"p":{"lat":1.50}}"#,
                r#"{"lat":1.50,"x":null}"#,
            ),
            ("[nan, infinite]", "1", "[null,1.7976931348623157e+308]"),
            (r#"gsub("\\d"; "*") | @base64"#, r#""a1""#, r#""YSo=""#),
            ("[now, env]", "1", "[1700000000.5,{}]"),
            ("todate", "86400", r#""1970-01-02T00:00:00Z""#),
        ] {
            assert_eq!(run("jq", filter, value), Ok(Some(expected.to_owned())));
        }
    }

    #[test]
    fn operators_and_deletions_give_the_results_of_jq() {
        let (object, array) = (r#"{"a":1,"b":2,"c":3}"#, "[1,2,3,4]");
        for (filter, value, expected) in [
            ("del(.a)", object, r#"{"b":2,"c":3}"#),
            ("del(.x.y, .z[0])", object, object),
            ("del(.[0, 1])", array, "[3,4]"),
            ("del(.[-1, -2, -9, 9])", array, "[1,2]"),
            ("del(.[1:3], .[0])", array, "[4]"),
            ("del(.[] | select(. > 2))", array, "[1,2]"),
            ("del(.. | nulls)", r#"[null,{"a":null},1]"#, "[{},1]"),
            ("delpaths([[0], [1]])", array, "[3,4]"),
            (
                "[.x[0:2], .x[1:][0].y, .x[:1]?, .a[1:]?]",
                object,
                "[null,null,null]",
            ),
            (".[.[0]:][:.[1]]", array, "[2,3]"),
            (
                "[.[:length / 2], .[length / 2:]]",
                "[1,2,3]",
                "[[1,2],[2,3]]",
            ),
            (
                "(.[].a | numbers) += 1",
                r#"[{},{"a":1}]"#,
                r#"[{},{"a":2}]"#,
            ),
            ("(.[] | select(. < 3)) |= empty", array, "[3,4]"),
            ("pick(.[1])", array, "[null,2]"),
            (".x |= .[:2]", "{}", r#"{"x":null}"#),
            (".x[1:] = [1]", "{}", r#"{"x":[1]}"#),
            ("del(.x[1:])", r#"{"x":null}"#, r#"{"x":null}"#),
            (
                r#"[index("a"), rindex("a"), reverse]"#,
                "null",
                "[null,null,[]]",
            ),
            ("del(.)", array, "null"),
            (".x.y = .x", "{}", r#"{"x":{"y":null}}"#),
            (".x[1].y += 2", "{}", r#"{"x":[null,{"y":2}]}"#),
            (".[].x.y //= 2", "[{}]", r#"[{"x":{"y":2}}]"#),
            (".[-1] = 0 | .[:2] = [7]", array, "[7,3,0]"),
            ("(.. | numbers) += 1", "[1,[2]]", "[2,[3]]"),
            ("(.x // .a) = 5", r#"{"a":1}"#, r#"{"a":5}"#),
            (
                r#"reduce range(.) as $n ({}; .["\($n)"] += 1) | length"#,
                "8000",
                "8000",
            ),
            (".x.y |= empty", object, object),
            ("(.[] | select(. > 2)) *= 1.5", array, "[1,2,4.5,6]"),
            (".[0] -= 1 | .[1] /= 2 | .[3] %= 3", array, "[0,1,3,1]"),
            (r#"setpath(["a", 0]; 1)"#, "null", r#"{"a":[1]}"#),
            (r#"[. / 2, "\(. / 2)", pow(.; 2)]"#, "10", r#"[5,"5",100]"#),
            (".[length / 2]", array, "3"),
            (
                r#"["*" * .[], 0 * "*"]"#,
                "[0,0.5,2.5,-1]",
                r#"["","","**",null,""]"#,
            ),
            ("def half: . / 2; {a: half | tostring}", "4", r#"{"a":"2"}"#),
            ("[5.5 % 3, -5 % 3, . % 10]", "9007199254740993", "[2,-2,3]"),
            (r#". / "," + ["c"]"#, r#""a,b""#, r#"["a","b","c"]"#),
            (r#"join(",")"#, r#"[1,null,"a"]"#, r#""1,,a""#),
            ("from_entries", r#"[{"Key":"a","Value":1}]"#, r#"{"a":1}"#),
            ("todate", "1.5", r#""1970-01-01T00:00:01Z""#),
            (r#"strflocaltime("%H")"#, "3600", r#""01""#),
        ] {
            let expected = Ok(Some(expected.to_owned()));
            assert_eq!(run("jq", filter, value), expected, "{filter}");
        }
        assert_eq!(run("jaq", ". / 2", "10"), Ok(Some("5.0".to_owned())));
    }

    #[test]
    fn only_fluvios_name_collects_results() {
        for (value, expected) in [("[]", "[]"), ("[1]", "1"), ("[1, 2]", "[1,2]")] {
            assert_eq!(run("jaq", ".[]", value), Ok(Some(expected.to_owned())));
        }
        assert_eq!(run("jq", ".[]", "[]"), Ok(None));
        assert!(run("jq", ".[]", "[1, 2]").unwrap_err().contains("several"));
    }

    #[test]
    fn bad_filters_and_records_get_errors() {
        let deep = "[".repeat(100_000) + &"]".repeat(100_000);
        for (filter, value, expected) in [
            ("{a:", "1", "expected closing brace at the end"),
            ("nope", "1", "there is no filter `nope`"),
            (r#"import "a" as a; ."#, "1", "cannot be imported"),
            (r#"import "a" as $a; $a"#, "1", "cannot be imported"),
            (".a |= tonumber", r#"{"a":""}"#, "cannot parse"),
            ("fromjson", r#""1 2""#, "cannot parse"),
            ("1 / .", "0", "division by zero"),
            (".a.b = 1", r#"{"a":1}"#, "cannot index"),
            (".", "{1: 2}", "invalid JSON"),
            (".", &deep, "more than 128 levels"),
            (".a", "1", "cannot index"),
            ("{(.): 1}", "1", "not a string"),
            ("halt", "1", "halted"),
        ] {
            let error = run("jq", filter, value).unwrap_err();
            assert!(error.contains(expected), "{filter}: {error}");
        }
    }
}
