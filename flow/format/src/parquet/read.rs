//! Finds a table's fields in a file by name, and assembles rows from the columns that a job uses.

use std::fs::File;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use flow_model::{DataType, Field, Need, Value, Zone};
use parquet::basic::{ConvertedType, Repetition};
use parquet::column::reader::ColumnReader;
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::schema::types::{SchemaDescriptor, Type};

use super::leaf::{INCONSISTENT, Leaf};
use super::schema::leaf_count;
use super::{Parquet, Result, append_record};

const BATCH_ROWS_MAX: i64 = 512;
/// Large rows are read in smaller batches of about this size.
const BATCH_BYTES: i64 = 1 << 20;

/// How to read a field.
struct Node {
    /// The definition level from which it is not NULL.
    defined: i16,
    leaves: Range<usize>,
    shape: Shape,
}

/// How a field is assembled from the columns below it.
enum Shape {
    Leaf,
    /// The members of a row, with `None` for one that is not read.
    Row(Vec<Option<Node>>),
    List {
        items: Levels,
        element: Box<Node>,
    },
    Map {
        items: Levels,
        key: Box<Node>,
        value: Box<Node>,
    },
}

/// The definition and repetition levels of a field in a file's schema.
#[derive(Clone, Copy, Default)]
struct Levels {
    definition: i16,
    repetition: i16,
}

/// A field in the file's schema.
#[derive(Clone, Copy)]
struct Place<'a> {
    node: &'a Type,
    first_column: usize,
    /// The levels of the field's values.
    levels: Levels,
}

impl Place<'_> {
    fn is_repeated(self) -> bool {
        self.node.get_basic_info().repetition() == Repetition::REPEATED
    }

    fn children(self) -> Vec<Self> {
        let Type::GroupType { fields, .. } = self.node else {
            return Vec::new();
        };
        let (mut children, mut first_column) = (Vec::new(), self.first_column);
        for node in fields {
            let repetition = node.get_basic_info().repetition();
            let levels = Levels {
                definition: self.levels.definition + i16::from(repetition != Repetition::REQUIRED),
                repetition: self.levels.repetition + i16::from(repetition == Repetition::REPEATED),
            };
            children.push(Self {
                node,
                first_column,
                levels,
            });
            first_column += leaf_count(node);
        }
        children
    }
}

/// Pairs declared types with the fields of a file.
struct Binder<'a> {
    schema: &'a SchemaDescriptor,
    zone: Zone,
    leaves: Vec<Leaf>,
}

impl Binder<'_> {
    fn members(
        &mut self,
        group: Place<'_>,
        fields: &[Field],
        need: &Need,
    ) -> Result<Vec<Option<Node>>> {
        let children = group.children();
        let find = |name: &str| {
            let is_similar = |it: &str| {
                it.eq_ignore_ascii_case(name) && fields.iter().all(|field| field.name != it)
            };
            let exact = children.iter().find(|it| it.node.name() == name);
            exact.or_else(|| children.iter().find(|it| is_similar(it.node.name())))
        };
        if fields.iter().all(|field| find(&field.name).is_none()) {
            let names = Vec::from_iter(children.iter().map(|it| it.node.name())).join(", ");
            return Err(format!("it has none of the declared fields, but these: {names}").into());
        }

        let members = fields.iter().enumerate().map(|(at, field)| {
            let node = match find(&field.name) {
                _ if !need.field(at).any() => Ok(None),
                Some(place) => self.field(*place, &field.data_type).map(Some),
                None if field.nullable => Ok(None),
                None => Err("it is NOT NULL, but the file lacks it".into()),
            };
            node.map_err(|cause| format!("field `{}`: {cause}", field.name).into())
        });
        members.collect()
    }

    fn field(&mut self, place: Place<'_>, declared: &DataType) -> Result<Node> {
        match declared {
            _ if !place.is_repeated() => self.value(place, declared),
            DataType::Array(element) => {
                let element = Box::new(self.value(place, element)?);
                Ok(Node {
                    defined: place.levels.definition - 1,
                    leaves: element.leaves.clone(),
                    shape: Shape::List {
                        items: place.levels,
                        element,
                    },
                })
            }
            _ => Err(
                format!("it is repeated in the file, so it cannot be read as {declared}").into(),
            ),
        }
    }

    /// One value of a field, whether that is repeated or not.
    fn value(&mut self, place: Place<'_>, declared: &DataType) -> Result<Node> {
        let start = self.leaves.len();
        let shape = if place.node.is_primitive() {
            let column = self.schema.column(place.first_column);
            self.leaves
                .push(Leaf::new(place.first_column, column, declared, self.zone)?);
            Shape::Leaf
        } else {
            self.group(place, declared)?
        };
        Ok(Node {
            defined: place.levels.definition,
            leaves: start..self.leaves.len(),
            shape,
        })
    }

    fn group(&mut self, place: Place<'_>, declared: &DataType) -> Result<Shape> {
        let annotation = place.node.get_basic_info().converted_type();
        match (declared, &place.children()[..]) {
            (DataType::Row(fields), _) => {
                return self.members(place, fields, &Need::All).map(Shape::Row);
            }
            (DataType::Array(element), &[items])
                if annotation == ConvertedType::LIST && items.is_repeated() =>
            {
                // In the lists of old writers, the repeated field is itself the element.
                let name = items.node.name();
                let is_old =
                    name == "array" || name.strip_suffix("_tuple") == Some(place.node.name());
                let element = match items.children()[..] {
                    [inner] if !is_old && !inner.is_repeated() => self.value(inner, element)?,
                    _ => self.value(items, element)?,
                };
                return Ok(Shape::List {
                    items: items.levels,
                    element: element.into(),
                });
            }
            (_, &[items]) if items.is_repeated() => {
                if let (Some(types), &[key, value]) = (declared.entry(), &items.children()[..]) {
                    return Ok(Shape::Map {
                        items: items.levels,
                        key: self.field(key, types.0)?.into(),
                        value: self.field(value, types.1)?.into(),
                    });
                }
            }
            _ => {}
        }
        Err(format!("its structure in the file cannot be read as {declared}").into())
    }
}

impl Node {
    /// Assembles the next value. Returns `None` if the levels contradict each other.
    fn read(&self, leaves: &mut [Leaf]) -> Option<Value> {
        if self.skips_below(self.defined, leaves)? {
            return Some(Value::Null);
        }
        Some(match &self.shape {
            Shape::Leaf => leaves[self.leaves.start].take()?,
            Shape::Row(members) => Value::List(read_members(members, leaves)?.into()),
            Shape::List { items, element } => Value::List(
                self.items(*items, leaves, |leaves| element.read(leaves))?
                    .into(),
            ),
            Shape::Map { items, key, value } => {
                let entry = |leaves: &mut [Leaf]| key.read(leaves).zip(value.read(leaves));
                Value::Map(Value::unique_entries(self.items(*items, leaves, entry)?).into())
            }
        })
    }

    /// Passes the next value if it is not defined up to this level.
    fn skips_below(&self, level: i16, leaves: &mut [Leaf]) -> Option<bool> {
        let leaves = &mut leaves[self.leaves.clone()];
        let is_below = leaves[0].definition()? < level;
        if is_below {
            leaves.iter_mut().for_each(Leaf::skip);
        }
        Some(is_below)
    }

    fn items<T>(
        &self,
        levels: Levels,
        leaves: &mut [Leaf],
        read: impl Fn(&mut [Leaf]) -> Option<T>,
    ) -> Option<Vec<T>> {
        let mut items = Vec::new();
        let mut has_more = !self.skips_below(levels.definition, leaves)?;
        while has_more {
            items.push(read(leaves)?);
            has_more = leaves[self.leaves.start].repetition() == levels.repetition;
        }
        Some(items)
    }
}

fn read_members(members: &[Option<Node>], leaves: &mut [Leaf]) -> Option<Vec<Value>> {
    let mut values = Vec::with_capacity(members.len());
    for member in members {
        values.push(
            member
                .as_ref()
                .map_or(Some(Value::Null), |node| node.read(leaves))?,
        );
    }
    Some(values)
}

/// The library panics on some damaged files.
fn guarded<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| Err("the file is damaged".into()))
}

/// A file that is being read. It holds one page of each column in memory.
pub struct ParquetFile {
    file: SerializedFileReader<File>,
    columns: Vec<Option<Node>>,
    leaves: Vec<Leaf>,
    /// One for each leaf, in the current row group.
    readers: Vec<ColumnReader>,
    next_group: usize,
    batch_rows: usize,
    left_in_group: usize,
    left_in_batch: usize,
}

impl ParquetFile {
    /// Fails unless the columns that `need` asks for can be read as their declared types.
    pub fn open(format: &Parquet, file: File, need: &Need) -> Result<Self> {
        guarded(|| {
            let file = SerializedFileReader::new(file)?;
            let schema = file.metadata().file_metadata().schema_descr();
            let root = Place {
                node: schema.root_schema(),
                first_column: 0,
                levels: Levels::default(),
            };
            let mut binder = Binder {
                schema,
                zone: format.zone,
                leaves: Vec::new(),
            };
            Ok(Self {
                columns: binder.members(root, &format.fields, need)?,
                leaves: binder.leaves,
                file,
                readers: Vec::new(),
                next_group: 0,
                batch_rows: 0,
                left_in_group: 0,
                left_in_batch: 0,
            })
        })
    }

    /// Appends the next row as a record for the format's decoder. Returns false at the end.
    pub fn read(&mut self, record: &mut Vec<u8>) -> Result<bool> {
        if self.left_in_batch == 0 && !guarded(|| self.load_batch())? {
            return Ok(false);
        }

        let values = read_members(&self.columns, &mut self.leaves).ok_or(INCONSISTENT)?;
        self.left_in_batch -= 1;
        if self.left_in_batch == 0 && !self.leaves.iter().all(Leaf::is_used_up) {
            return Err(INCONSISTENT.into());
        }
        append_record(&values, record);
        Ok(true)
    }

    fn load_batch(&mut self) -> Result<bool> {
        while self.left_in_group == 0 {
            if self.next_group == self.file.num_row_groups() {
                return Ok(false);
            }
            let group = self.file.get_row_group(self.next_group)?;
            self.next_group += 1;

            let readers = self
                .leaves
                .iter()
                .map(|leaf| Ok(group.get_column_reader(leaf.index)?));
            self.readers = readers.collect::<Result<_>>()?;
            let rows = group.metadata().num_rows();
            let row_bytes = group.metadata().total_byte_size() / rows.max(1);
            self.batch_rows = (BATCH_BYTES / row_bytes.max(1)).clamp(1, BATCH_ROWS_MAX) as usize;
            self.left_in_group = rows.try_into().map_err(|_| INCONSISTENT)?;
        }

        self.left_in_batch = self.batch_rows.min(self.left_in_group);
        self.left_in_group -= self.left_in_batch;
        for (leaf, reader) in self.leaves.iter_mut().zip(&mut self.readers) {
            leaf.load(reader, self.left_in_batch)?;
        }
        Ok(true)
    }
}
