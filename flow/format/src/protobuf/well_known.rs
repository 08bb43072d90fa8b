//! Converts Protobuf messages that represent a single SQL value, such as wrappers, dates and
//! decimals.

use flow_model::decimal::{self, Notation};
use flow_model::{DataType, Value, time};
use num_bigint::BigInt;
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, MessageDescriptor, ReflectMessage,
    SerializeOptions,
};
use thalweg_registry::protobuf_field_name;

pub(crate) const DATE: &str = "google.type.Date";
pub(crate) const DECIMAL: &str = "confluent.type.Decimal";

/// The field of a wrapper such as `google.protobuf.StringValue`.
pub(crate) fn wrapped_field(message: &MessageDescriptor) -> Option<FieldDescriptor> {
    let is_wrapper = message.package_name() == "google.protobuf"
        && message.name().ends_with("Value")
        && message.fields().len() == 1;
    message.get_field_by_name("value").filter(|_| is_wrapper)
}

pub(super) fn date(message: &DynamicMessage) -> Option<Value> {
    let [year, month, day] = [1, 2, 3].map(|it| message.get_field_by_number(it)?.as_i32());
    let text = format!("{:04}-{:02}-{:02}", year?, month?, day?);
    time::parse_date(text.as_bytes()).map(Value::from)
}

/// Converts a decimal message. Returns `None` if the type cannot hold all its digits.
pub(super) fn decimal(message: &DynamicMessage, to: &DataType) -> Option<Value> {
    let digits = BigInt::from_signed_bytes_be(message.get_field_by_name("value")?.as_bytes()?);
    let scale = u8::try_from(message.get_field_by_name("scale")?.as_i32()?).ok()?;
    let number = (i128::try_from(digits).ok()?, scale);
    match *to {
        _ if scale > decimal::PRECISION_MAX => None,
        DataType::Decimal(precision, to_scale) if scale <= to_scale => {
            decimal::rescale(number, (precision, to_scale)).map(Value::Decimal)
        }
        DataType::String => {
            let mut text = Vec::new();
            decimal::write(&mut text, number, Notation::Plain);
            Some(Value::string(String::from_utf8_lossy(&text)))
        }
        _ => None,
    }
}

/// Converts a message by Protobuf's JSON mapping, with the fields' own names.
pub(super) fn json(message: &DynamicMessage) -> serde_json::Result<serde_json::Value> {
    let options = SerializeOptions::new().use_proto_field_name(true);
    let mut json = message.serialize_with_options(serde_json::value::Serializer, &options)?;
    restore_names(&mut json, message.descriptor().parent_pool());
    Ok(json)
}

/// Returns the JSON of a message as text, without quotes around a string.
pub(super) fn json_text(message: &DynamicMessage) -> serde_json::Result<Value> {
    let json = json(message)?;
    Ok(json
        .as_str()
        .map_or_else(|| Value::string(json.to_string()), Value::string))
}

/// The descriptor of a field whose name clashes for `protoc` has another name, which is not ASCII.
fn restore_names(json: &mut serde_json::Value, pool: &DescriptorPool) {
    if let Some(items) = json.as_array_mut() {
        items.iter_mut().for_each(|it| restore_names(it, pool));
    } else if let Some(members) = json.as_object_mut() {
        members.values_mut().for_each(|it| restore_names(it, pool));
        let find = |name: &String| {
            pool.all_messages()
                .find_map(|it| it.get_field_by_name(name))
        };
        let renamed: Vec<_> = members
            .keys()
            .filter(|it| !it.is_ascii())
            .filter_map(find)
            .collect();
        for field in renamed {
            let value = members.remove(field.name()).unwrap_or_default();
            members.insert(protobuf_field_name(&field).to_owned(), value);
        }
    }
}
