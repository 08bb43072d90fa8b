//! Types as a connector file declares them: Iceberg's names, `list<…>`, `map<…>`, or a mapping.

use flow_model::decimal::PRECISION_MAX;
use iceberg::spec::{MapType, PrimitiveType, Type};
use serde_json::Value as Json;

use super::{list_of, optional, struct_of};

const NAME_BYTES_MAX: usize = 200;

/// A mapping is a struct, and a sequence with one item is a list of that type.
pub(crate) fn parse_type(declared: &Json) -> Result<Type, String> {
    let parsed = match declared {
        Json::String(name) if name.len() <= NAME_BYTES_MAX => {
            parse_name(&name.replace(' ', "").to_lowercase())
        }
        Json::Array(items) if items.len() == 1 => Some(list_of(parse_type(&items[0])?)),
        Json::Object(members) => {
            let fields = members
                .iter()
                .map(|(name, it)| Ok(optional(name, parse_type(it)?)));
            Some(struct_of(fields.collect::<Result<_, String>>()?))
        }
        _ => None,
    };
    parsed.ok_or_else(|| {
        format!(
            "{declared} is not a type; use boolean, int, long, float, double, decimal(P, S), date, \
             time, timestamp, timestamptz, string, uuid, fixed[N], binary, list<T> or map<string, T>"
        )
    })
}

fn parse_name(name: &str) -> Option<Type> {
    use PrimitiveType as P;

    let between = |start: &str, end: char| name.strip_prefix(start)?.strip_suffix(end);
    if let Some(element) = between("list<", '>') {
        return parse_name(element).map(list_of);
    } else if let Some(value) = between("map<string,", '>') {
        return Some(Type::Map(MapType::optional(
            0,
            P::String.into(),
            0,
            parse_name(value)?,
        )));
    } else if let Some(length) = between("fixed[", ']') {
        let length = length.parse::<u16>().ok().filter(|length| *length > 0)?;
        return Some(P::Fixed(length.into()).into());
    } else if let Some(shape) = between("decimal(", ')') {
        let (precision, scale) = shape.split_once(',')?;
        let (precision, scale) = (precision.parse().ok()?, scale.parse().ok()?);
        let is_valid = (1..=u32::from(PRECISION_MAX)).contains(&precision) && scale <= precision;
        return is_valid.then(|| P::Decimal { precision, scale }.into());
    }

    let numbers = [P::Boolean, P::Int, P::Long, P::Float, P::Double];
    let times = [P::Date, P::Time, P::Timestamp, P::Timestamptz];
    let mut all = numbers
        .into_iter()
        .chain(times)
        .chain([P::String, P::Uuid, P::Binary]);
    all.find(|it| it.to_string() == name).map(Type::Primitive)
}
