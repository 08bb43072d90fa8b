//! Paths to the fields of a value, and what a schema says about them.

/// One level of a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Segment {
    /// A member of an object; in an array, that member of every element.
    Name(String),
    /// An element of an array, or the member of an object that has this number as its name.
    Index(usize),
    /// Every element or member.
    Any,
    /// A Protobuf field that the message no longer declares, by its number. JSON does not have it.
    Retired(u32),
}

/// The levels from a value to some of its fields.
pub type Path = Vec<Segment>;

/// Changes the values at a path of a JSON text. It returns `None` if nothing changes.
pub type Change<'a> = &'a dyn Fn(&[u8], &[Segment]) -> Result<Option<Vec<u8>>, String>;

/// The JSON to which a path is applied.
#[derive(Clone, Copy, Debug)]
pub enum Form<'a> {
    /// A path may leave out the elements of arrays and the branches of unions.
    Any,
    /// What decoding gives.
    Wrapped,
    /// Only the unions at these [places](Located::unions) have their wrappers.
    Bare(&'a [String]),
}

/// What a field holds in the JSON form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueKind {
    /// Any text, which may spell a number, or a value of which the schema says nothing.
    Open,
    /// A number.
    Number,
    /// A text that is no number, such as the symbol of an enum.
    Symbol,
    /// A date or a time in ISO 8601.
    Time,
    /// `true` or `false`.
    Boolean,
    /// An object or an array.
    Nested,
}

/// What a path means in a schema.
#[derive(Clone, Debug, Default)]
pub struct Located {
    /// What the fields and their elements hold. It is empty if the schema lacks the field, and has
    /// nothing that could have replaced it.
    pub kinds: Vec<ValueKind>,
    /// The paths of fields that have other names in this schema.
    pub renamed: Vec<Path>,
    /// The paths under which a Protobuf record may still carry the field as an unknown one.
    pub retired: Vec<Path>,
    /// The names of the fields of the records at which the path ends.
    pub members: Vec<String>,
    /// The places of the unions whose branch the path names.
    pub unions: Vec<String>,
}

/// Why a path cannot be used with a schema.
#[derive(Clone, Debug)]
pub struct MissingField {
    /// It continues "the field …".
    pub text: String,
    /// Whether no version of the schema has this field.
    pub is_unknown: bool,
    /// The dotted paths of fields that differ from it by no more than a typo, or only by their place.
    pub near: Vec<String>,
    /// Whether other versions have it, and another field may have replaced it.
    pub is_lost: bool,
}

impl Segment {
    /// Whether it selects the member of this name.
    pub(crate) fn selects(&self, member: &str) -> bool {
        match self {
            Self::Name(name) => name == member,
            Self::Index(index) => index.to_string() == member,
            Self::Any => true,
            Self::Retired(_) => false,
        }
    }

    pub(crate) fn name(&self) -> Option<&str> {
        match self {
            Self::Name(name) => Some(name),
            Self::Index(_) | Self::Any | Self::Retired(_) => None,
        }
    }
}
