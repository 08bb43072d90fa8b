//! Splits packed rows into the columns of a row group, with definition and repetition levels.

use std::ops::Range;

use parquet::basic::ConvertedType;
use parquet::schema::types::Type;

use super::column::{Column, Levels};
use super::packed::{Item, take};

/// The rows of the next row group, by column.
pub struct RowGroup {
    root: Node,
    columns: Vec<Column>,
}

impl RowGroup {
    /// Creates an empty group. Lists and maps in `schema` must have the standard three levels.
    pub fn new(schema: &Type) -> Self {
        let mut columns = Vec::new();
        let root = Node::new(schema, &mut columns);
        Self { root, columns }
    }

    /// Moves the first row of `input` to the columns. Returns `None` if it does not fit them.
    #[inline]
    pub fn push(&mut self, input: &mut &[u8]) -> Option<()> {
        let Item::Group(count) = take(input)? else {
            return None;
        };
        let nodes = &self.root.children;
        Node::split_members(nodes, count, input, Levels::default(), &mut self.columns)
    }

    /// Returns the memory that the rows take.
    #[inline]
    pub fn buffered_bytes(&self) -> usize {
        self.columns.iter().map(Column::buffered_bytes).sum()
    }

    /// Returns the columns in the order of the schema. Writing all of them empties the group.
    pub fn columns(&mut self) -> &mut [Column] {
        &mut self.columns
    }
}

/// A field, and the columns below it.
struct Node {
    is_optional: bool,
    is_struct: bool,
    columns: Range<usize>,
    children: Vec<Node>,
}

impl Node {
    /// Describes a field, and appends its columns.
    fn new(field: &Type, columns: &mut Vec<Column>) -> Self {
        let first = columns.len();
        let annotation = field.get_basic_info().converted_type();
        let is_collection = matches!(annotation, ConvertedType::LIST | ConvertedType::MAP);
        let children: &[_] = match field {
            Type::PrimitiveType { .. } => {
                columns.push(Column::new(field));
                &[]
            }
            Type::GroupType { fields, .. } if is_collection => fields[0].get_fields(),
            Type::GroupType { fields, .. } => fields,
        };
        Self {
            is_optional: field.is_optional(),
            is_struct: field.is_group() && !is_collection,
            children: children
                .iter()
                .map(|child| Self::new(child, columns))
                .collect(),
            columns: first..columns.len(),
        }
    }

    /// Takes values for the first `count` nodes. The others are NULL.
    fn split_members(
        nodes: &[Self],
        count: usize,
        input: &mut &[u8],
        outer: Levels,
        columns: &mut [Column],
    ) -> Option<()> {
        let (present, absent) = nodes.split_at_checked(count)?;
        for node in present {
            let levels = Levels {
                definition: outer.definition + i16::from(node.is_optional),
                ..outer
            };
            match take(input)? {
                Item::Null => node.push_null(outer, columns)?,
                Item::Word(word) => columns[node.columns.start].push_word(word, levels),
                Item::Bytes(bytes) => columns[node.columns.start].push_bytes(bytes, levels),
                Item::Group(count) if node.is_struct => {
                    Self::split_members(&node.children, count, input, levels, columns)?;
                }
                Item::Group(0) => node.push_nothing(levels, columns),
                Item::Group(count) => node.split_items(count, input, levels, columns)?,
            }
        }
        for node in absent {
            node.push_null(outer, columns)?;
        }
        Some(())
    }

    /// The elements of a list, or the entries of a map.
    fn split_items(
        &self,
        count: usize,
        input: &mut &[u8],
        mut levels: Levels,
        columns: &mut [Column],
    ) -> Option<()> {
        levels.definition += 1;
        levels.depth += 1;
        for _ in 0..count.checked_div(self.children.len())? {
            Self::split_members(&self.children, self.children.len(), input, levels, columns)?;
            levels.repetition = levels.depth;
        }
        Some(())
    }

    /// A required struct or list has no level for NULL, and would be read as an empty one.
    #[inline(always)]
    fn push_null(&self, levels: Levels, columns: &mut [Column]) -> Option<()> {
        self.is_optional.then(|| self.push_nothing(levels, columns))
    }

    #[inline(always)]
    fn push_nothing(&self, levels: Levels, columns: &mut [Column]) {
        for column in &mut columns[self.columns.clone()] {
            column.push_levels(levels);
        }
    }
}
