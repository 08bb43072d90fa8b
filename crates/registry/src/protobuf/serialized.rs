//! The descriptor of a schema, for clients that cannot parse its text.

use base64ct::{Base64, Encoding};
use protox::prost::Message;
use protox::prost_reflect::{DynamicMessage, ReflectMessage, Value};

use super::{Protobuf, marks};
use crate::error::Checked;

impl Protobuf {
    /// The `FileDescriptorProto` in base64. As in Confluent's, imports that do not exist and
    /// unknown options are left out.
    pub(crate) fn serialized(&self) -> Checked<String> {
        let proto = self.file.file_descriptor_proto();
        let file = DynamicMessage::decode(proto.descriptor(), &self.file.encode_to_vec()[..]);
        let mut file = file.map_err(|error| error.to_string())?;
        file.clear_field_by_name("source_code_info");
        unmark(&mut file);

        let mut left_out = &self.notes.hidden_imports | &self.notes.absent_imports;
        let (mut imports, mut public, mut weak) = (Vec::new(), Vec::new(), Vec::new());
        for (name, at) in proto.dependency.iter().zip(0..) {
            if left_out.insert(name.clone()) {
                let own = Value::I32(i32::try_from(imports.len()).unwrap_or(i32::MAX));
                public.extend(proto.public_dependency.contains(&at).then(|| own.clone()));
                weak.extend(proto.weak_dependency.contains(&at).then_some(own));
                imports.push(Value::String(name.clone()));
            }
        }
        file.set_field_by_name("dependency", Value::List(imports));
        file.set_field_by_name("public_dependency", Value::List(public));
        file.set_field_by_name("weak_dependency", Value::List(weak));
        Ok(Base64::encode_string(&file.encode_to_vec()))
    }
}

fn unmark(element: &mut DynamicMessage) {
    let is_added = |item: &Value| {
        let name = item
            .as_message()
            .and_then(|it| it.get_field_by_name("name"));
        name.is_some_and(|it| it.as_str() == Some(""))
    };
    for (field, value) in element.fields_mut() {
        if let (Value::String(name), "name" | "type_name") = (&mut *value, field.name()) {
            *name = marks::strip(name);
        } else if let Value::List(items) = value {
            items
                .iter_mut()
                .filter_map(Value::as_message_mut)
                .for_each(unmark);
            items.retain(|it| !is_added(it));
        }
    }
}
