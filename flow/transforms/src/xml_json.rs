//! `xml-json`: attributes become `@name`, text beside them `#text`, and repeated elements arrays.
//! No DTD is read.

use quick_xml::events::{BytesStart, Event};
use quick_xml::{Reader, XmlVersion, escape};
use serde_json::map::Entry;
use serde_json::{Map, Value};
use thalweg_text::encoding::line_at;

/// Each level can become an object in an array, and JSON parsers commonly stop at 128 levels.
const DEPTH_MAX: usize = 60;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// An XML element whose end tag is not read yet.
#[derive(Default)]
struct Element {
    name: String,
    members: Map<String, Value>,
    text: String,
}

impl Element {
    fn open(start: &BytesStart<'_>, reader: &Reader<&[u8]>) -> Result<Self> {
        let mut members = Map::new();
        for attribute in start.attributes() {
            let attribute = attribute?;
            let name = format!("@{}", str::from_utf8(attribute.key.as_ref())?);
            let value = attribute
                .decoded_and_normalized_value(XmlVersion::Implicit1_0, reader.decoder())?;
            members.insert(name, value.into());
        }
        Ok(Self {
            name: str::from_utf8(start.name().as_ref())?.to_owned(),
            members,
            text: String::new(),
        })
    }

    fn add(&mut self, mut child: Self) {
        let value = match (child.text.trim(), child.members.is_empty()) {
            ("", true) => Value::Null,
            (text, true) => text.into(),
            ("", false) => child.members.into(),
            (text, false) => {
                child.members.insert("#text".to_owned(), text.into());
                child.members.into()
            }
        };
        match self.members.entry(child.name) {
            Entry::Vacant(entry) => drop(entry.insert(value)),
            Entry::Occupied(entry) => match entry.into_mut() {
                Value::Array(elements) => elements.push(value),
                first => *first = vec![first.take(), value].into(),
            },
        }
    }
}

pub(crate) fn read(text: &str) -> std::result::Result<Value, String> {
    let mut reader = Reader::from_str(text);
    reader.config_mut().expand_empty_elements = true;
    read_document(&mut reader).map_err(|cause| {
        let line = line_at(text, reader.buffer_position() as usize);
        format!("invalid XML at line {line}: {cause}")
    })
}

fn read_document(reader: &mut Reader<&[u8]>) -> Result<Value> {
    let (mut parents, mut current) = (Vec::new(), Element::default());
    loop {
        match reader.read_event()? {
            Event::Start(_) if parents.len() == DEPTH_MAX => {
                return Err(format!("elements are nested deeper than {DEPTH_MAX}").into());
            }
            Event::Start(start) => {
                let child = Element::open(&start, reader)?;
                parents.push(std::mem::replace(&mut current, child));
            }
            Event::End(_) => {
                let parent = parents.pop().ok_or("an end tag has no start tag")?;
                let child = std::mem::replace(&mut current, parent);
                current.add(child);
            }
            Event::Text(text) => current.text += &text.xml10_content()?,
            Event::CData(text) => current.text += &text.xml10_content()?,
            Event::GeneralRef(reference) => match reference.resolve_char_ref()? {
                Some(character) => current.text.push(character),
                None => {
                    let name = reference.decode()?;
                    current.text += escape::resolve_xml_entity(&name).ok_or_else(|| {
                        format!("the entity &{name}; is not defined, and no DTD is read")
                    })?;
                }
            },
            Event::Eof if !parents.is_empty() => {
                return Err(format!("<{}> is never closed", current.name).into());
            }
            Event::Eof if current.members.is_empty() || !current.text.trim().is_empty() => {
                return Err("the text is not inside a root element".into());
            }
            Event::Eof => return Ok(current.members.into()),
            _ => {}
        }
    }
}
