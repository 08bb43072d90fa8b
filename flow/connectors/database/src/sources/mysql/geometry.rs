//! Spatial values as the GeoJSON that Flink makes of them.

use super::binary::Cursor;

const DEPTH_MAX: usize = 64;
/// The names of geometry types, by their numbers in the well-known binary format, from 1.
const TYPES: [&str; 7] = [
    "Point",
    "LineString",
    "Polygon",
    "MultiPoint",
    "MultiLineString",
    "MultiPolygon",
    "GeometryCollection",
];

/// A decoded geometry, as the parts of its GeoJSON object.
struct Shape {
    name: &'static str,
    /// The name of the member that holds `content`.
    member: &'static str,
    content: String,
}

/// Reads the id of a reference system and a shape. None if they are malformed.
pub(super) fn text(bytes: &[u8]) -> Option<String> {
    let mut cursor = Cursor(bytes);
    let srid = cursor.number(4)?;
    let Shape {
        name,
        member,
        content,
    } = shape(&mut cursor, 0)?;
    Some(format!(
        r#"{{"{member}":{content},"type":"{name}","srid":{srid}}}"#
    ))
}

fn shape(cursor: &mut Cursor<'_>, depth: usize) -> Option<Shape> {
    // The server stores all shapes with the low byte first.
    if cursor.number(1)? != 1 || depth > DEPTH_MAX {
        return None;
    }

    let name = *TYPES.get(cursor.size(4)?.checked_sub(1)?)?;
    let mut member = "coordinates";
    let content = match name {
        "Point" => point(cursor),
        "LineString" => list(cursor, &point),
        "Polygon" => list(cursor, &|ring| list(ring, &point)),
        "GeometryCollection" => {
            member = "geometries";
            list(cursor, &|part| {
                let Shape {
                    name,
                    member,
                    content,
                } = shape(part, depth + 1)?;
                Some(format!(r#"{{"type":"{name}","{member}":{content}}}"#))
            })
        }
        _ => list(cursor, &|part| Some(shape(part, depth + 1)?.content)),
    }?;
    Some(Shape {
        name,
        member,
        content,
    })
}

fn point(cursor: &mut Cursor<'_>) -> Option<String> {
    let [x, y] = [cursor.number(8)?, cursor.number(8)?].map(f64::from_bits);
    Some(format!("[{x},{y}]"))
}

fn list(
    cursor: &mut Cursor<'_>,
    item: &dyn Fn(&mut Cursor<'_>) -> Option<String>,
) -> Option<String> {
    let items: Option<Vec<_>> = (0..cursor.size(4)?).map(|_| item(cursor)).collect();
    Some(format!("[{}]", items?.join(",")))
}
