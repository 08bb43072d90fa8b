//! Avro's binary encoding to JSON, in a form that encodes to the same value again.

use serde::Serialize;

use super::logical::{Logical, show_decimal};
use super::{Avro, Shape, Type};
use crate::budget::Budget;
use crate::error::Checked;
use crate::{uuid, varint};

struct Decoder<'a> {
    schema: &'a Avro,
    input: &'a [u8],
    out: Vec<u8>,
    budget: Budget,
    /// The names that lead from the current value to the only field that is needed.
    path: &'a [String],
    /// Whether the current value is only checked, because it is not on that path.
    is_skipping: bool,
}

impl Avro {
    /// Checks the whole input. The result may lack the fields that are not on `path`.
    pub(crate) fn decode(&self, input: &[u8], path: &[String], budget: Budget) -> Checked<Vec<u8>> {
        // Confluent's serializers write no length if the bytes are the whole value.
        let mut sized = Vec::new();
        if matches!(self.root, Type::Primitive("bytes", _)) {
            varint::write(i64::try_from(input.len()).unwrap_or(i64::MAX), &mut sized);
            sized.extend(input);
        }
        let mut decoder = Decoder {
            schema: self,
            input: if sized.is_empty() { input } else { &sized },
            out: Vec::with_capacity(64),
            budget,
            path,
            is_skipping: false,
        };
        let read = decoder.value(&self.root);
        decoder.budget.check().and(read)?;
        match decoder.input.len() {
            0 => Ok(decoder.out),
            left => Err(format!("{left} bytes follow the data")),
        }
    }
}

impl<'a> Decoder<'a> {
    fn take(&mut self, count: usize) -> Checked<&'a [u8]> {
        Ok(self.input.split_off(..count).ok_or("the data ends early")?)
    }

    fn array<const N: usize>(&mut self) -> Checked<[u8; N]> {
        self.take(N)?.try_into().map_err(|error| format!("{error}"))
    }

    fn index(&mut self) -> Checked<usize> {
        let number = varint::read(&mut self.input)?;
        usize::try_from(number).map_err(|_negative| format!("{number} is not a length or an index"))
    }

    fn sized(&mut self) -> Checked<&'a [u8]> {
        let count = self.index()?;
        self.take(count)
    }

    fn write(&mut self, value: impl Serialize) -> Checked {
        if self.is_skipping {
            return Ok(());
        }
        let before = self.out.len();
        serde_json::to_writer(&mut self.out, &value).map_err(|error| error.to_string())?;
        self.budget.spend((self.out.len() - before) / 8);
        Ok(())
    }

    fn string(&mut self) -> Checked {
        let text = str::from_utf8(self.sized()?).map_err(|_invalid| "a string is not UTF-8")?;
        self.write(text)
    }

    fn float(&mut self, number: impl Serialize + Copy + Into<f64>) -> Checked {
        match number.into() {
            f64::INFINITY => self.write("Infinity"),
            f64::NEG_INFINITY => self.write("-Infinity"),
            wide if wide.is_nan() => self.write("NaN"),
            _ => self.write(number),
        }
    }

    fn binary(&mut self, bytes: &[u8], logical: Logical) -> Checked {
        if self.is_skipping {
            return Ok(());
        }
        if let Logical::Decimal { scale, .. } = logical {
            self.budget.spend(scale / 8);
            self.out.extend(show_decimal(bytes, scale)?.bytes());
            return Ok(());
        }
        match bytes.try_into() {
            Ok(bytes) if logical == Logical::Uuid => self.write(uuid::show(bytes)),
            _ => self.write(bytes.iter().copied().map(char::from).collect::<String>()),
        }
    }

    fn value(&mut self, ty: &Type) -> Checked {
        self.budget.descend()?;
        match ty {
            Type::Primitive(name, logical) => self.primitive(name, *logical),
            Type::Array(ty) => self.blocks(*b"[]", |it| it.value(ty)),
            Type::Map(ty) => self.blocks(*b"{}", |it| {
                it.string()?;
                it.out.push(b':');
                it.value_along(&[], ty)
            }),
            Type::Union(branches) => self.union(branches),
            Type::Named(index) => self.named(&self.schema.named[*index].shape),
        }?;
        self.budget.ascend();
        Ok(())
    }

    fn value_along(&mut self, path: &'a [String], ty: &Type) -> Checked {
        let outer = std::mem::replace(&mut self.path, path);
        let read = self.value(ty);
        self.path = outer;
        read
    }

    fn skip(&mut self, ty: &Type) -> Checked {
        let (end, outer) = (
            self.out.len(),
            std::mem::replace(&mut self.is_skipping, true),
        );
        let read = self.value(ty);
        self.is_skipping = outer;
        self.out.truncate(end);
        read
    }

    fn primitive(&mut self, name: &str, logical: Logical) -> Checked {
        match name {
            "null" => self.write(()),
            "boolean" => match self.array()? {
                [flag @ (0 | 1)] => self.write(flag == 1),
                [other] => Err(format!("{other} is not a boolean")),
            },
            "int" | "long" => {
                let number = varint::read(&mut self.input)?;
                if name == "int" && i32::try_from(number).is_err() {
                    return Err(format!("{number} is not an int"));
                }
                if self.is_skipping {
                    return Ok(());
                }
                match logical.show_number(number) {
                    Some(text) => self.write(text),
                    None => self.write(number),
                }
            }
            "float" => self
                .array()
                .and_then(|it| self.float(f32::from_le_bytes(it))),
            "double" => self
                .array()
                .and_then(|it| self.float(f64::from_le_bytes(it))),
            "string" => self.string(),
            _ => self.sized().and_then(|it| self.binary(it, logical)),
        }
    }

    fn blocks(&mut self, [open, close]: [u8; 2], item: impl Fn(&mut Self) -> Checked) -> Checked {
        self.out.push(open);
        let start = self.out.len();
        loop {
            let count = varint::read(&mut self.input)?;
            if count == 0 {
                self.out.push(close);
                return Ok(());
            } else if count < 0 {
                // The size of the block follows.
                self.index()?;
            }
            for _ in 0..count.unsigned_abs() {
                self.out.extend((self.out.len() > start).then_some(b','));
                item(self)?;
            }
        }
    }

    fn union(&mut self, branches: &[Type]) -> Checked {
        let at = self.index()?;
        let branch = branches
            .get(at)
            .ok_or_else(|| format!("the union has no branch {at}"))?;
        if branch.is_null() || !Type::is_choice(branches) {
            return self.value(branch);
        }
        // A path may or may not name the branch.
        let outer = std::mem::take(&mut self.path);
        let read = self.object([(branch.name(&self.schema.named), branch)].into_iter());
        self.path = outer;
        read
    }

    fn named(&mut self, shape: &Shape) -> Checked {
        match shape {
            Shape::Record(fields) => {
                self.object(fields.iter().map(|(name, it)| (name.as_str(), &it.ty)))
            }
            Shape::Enum { symbols, .. } => {
                let at = self.index()?;
                self.write(
                    symbols
                        .get_index(at)
                        .ok_or_else(|| format!("the enum has no symbol {at}"))?,
                )
            }
            Shape::Fixed(size, logical) => self
                .take(*size as usize)
                .and_then(|it| self.binary(it, *logical)),
        }
    }

    fn object<'t>(&mut self, members: impl Iterator<Item = (&'t str, &'t Type)>) -> Checked {
        self.out.push(b'{');
        let (start, path) = (self.out.len(), self.path);
        for (name, ty) in members {
            let read = if self.is_skipping || path.first().is_some_and(|wanted| wanted != name) {
                self.skip(ty)
            } else {
                self.out.extend((self.out.len() > start).then_some(b','));
                self.write(name)?;
                self.out.push(b':');
                self.value_along(path.get(1..).unwrap_or_default(), ty)
            };
            read.map_err(|reason| format!("{name:.100}: {reason}"))?;
        }
        self.out.push(b'}');
        Ok(())
    }
}
