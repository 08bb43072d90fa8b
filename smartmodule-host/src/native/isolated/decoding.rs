//! Hands a child process the JSON form of values that have a schema, and encodes its results.

use std::borrow::Cow;

use super::Isolated;
use crate::fault::Fault;
use crate::item::Item;
use crate::limits::DECODED_BYTES_MAX;
use crate::native::json;
use crate::pass::Pass;
use crate::reason::Reason;
use crate::schemas::{Bindings, Content, Frame, Path, SchemaReader, Typed};

/// A record that goes to the process.
struct Input<'i, 'a> {
    item: &'i Item<'a>,
    /// Why its value cannot be read, if it seems to have a schema id that is not known.
    unknown_schema: Option<Reason>,
    decoded: Option<Decoded<'i>>,
}

struct Decoded<'i> {
    typed: Typed<'i>,
    json: Vec<u8>,
    /// The JSON that the process gets.
    converted: Vec<u8>,
}

impl Isolated {
    /// The JSON for the process, or the JSON that its `result` stands for. A `jq` filter gets the
    /// values of a union bare, unless it names one of the branches, as in `.id.string`.
    fn convert(
        &self,
        typed: &Typed<'_>,
        json: &[u8],
        result: Option<&[u8]>,
    ) -> Result<Vec<u8>, Reason> {
        if !self.is_jq() || typed.schema.wrappers().is_empty() {
            return Ok(result.unwrap_or(json).to_vec());
        }
        let converted = typed.schema.unwrap_or_restore(json, result, &typed.unions);
        converted.map_err(Reason::of_program)
    }

    /// Whether the program would look for the fields that it hides beside Connect's `payload`.
    fn misses_payload(&self, item: &Item<'_>) -> bool {
        let is_outside = |path: &Path| {
            !path
                .first()
                .is_some_and(|it| it.selects("payload") || it.selects("schema"))
        };
        let mut hidden = self.program.hidden().peekable();
        hidden.peek().is_some()
            && hidden.all(is_outside)
            && item.value.as_deref().is_some_and(json::is_envelope)
    }

    fn input<'i, 'a>(
        &self,
        item: &'i Item<'a>,
        content: Content<'i>,
    ) -> Result<Input<'i, 'a>, Reason> {
        let (unknown_schema, decoded) = match content {
            Content::Bytes(_) if self.misses_payload(item) => {
                return Err(Reason::plain(
                    "the value has its fields under payload, beside a schema; begin the paths with .payload",
                ));
            }
            Content::Bytes(reason) => (reason, None),
            Content::Typed(typed) => {
                let json = typed.decode(&[])?;
                let converted = self.convert(&typed, &json, None)?;
                (
                    None,
                    Some(Decoded {
                        typed,
                        json,
                        converted,
                    }),
                )
            }
            Content::Unreadable(reason) => return Err(reason),
        };
        Ok(Input {
            item,
            unknown_schema,
            decoded,
        })
    }

    pub(in crate::native) fn run_decoding<'a>(
        &self,
        schemas: &mut SchemaReader,
        bindings: &mut Bindings<'_>,
        items: &[Item<'a>],
        pass: &mut Pass<'_, 'a>,
    ) -> Result<(), Fault> {
        if items
            .iter()
            .all(|item| Frame::of_value(item).is_none() && !self.misses_payload(item))
        {
            return self.run(items, pass);
        }
        let mut rest = items.iter();
        while !rest.as_slice().is_empty() && !pass.is_stopped() {
            let (mut chunk, mut bytes) = (Vec::new(), 0);
            while bytes < DECODED_BYTES_MAX
                && let Some(item) = rest.next()
            {
                let content = schemas.open(Frame::of_value(item), bindings);
                match self.input(item, content.map_err(|cause| pass.fault(None, cause))?) {
                    Ok(input) => {
                        bytes += input.decoded.as_ref().map_or(0, |it| it.converted.len());
                        chunk.push(input);
                    }
                    Err(reason) => {
                        if !pass.refuse(item, reason) {
                            return Ok(());
                        }
                    }
                }
            }
            self.run_chunk(&chunk, pass)?;
        }
        Ok(())
    }

    fn run_chunk<'a>(&self, chunk: &[Input<'_, 'a>], pass: &mut Pass<'_, 'a>) -> Result<(), Fault> {
        // Records share an index after an array-map, so they are numbered by their place in the chunk.
        let inputs = (0..)
            .zip(chunk)
            .map(|(index, Input { item, decoded, .. })| Item {
                index,
                key: item.key.clone(),
                value: decoded
                    .as_ref()
                    .map(|it| Cow::Owned(it.converted.clone()))
                    .or_else(|| item.value.clone()),
                ..**item
            });
        let (first_output, first_refusal) = (pass.emitted.len(), pass.refused.len());
        self.run(&Vec::from_iter(inputs), pass)
            .map_err(|fault| Fault {
                index: fault.index.map(|at| chunk[at as usize].item.index),
                ..fault
            })?;

        for (refused, record) in &mut pass.refused[first_refusal..] {
            let input = &chunk[refused.index as usize];
            refused.index = input.item.index;
            record.clone_from(input.item);
            if let Some(reason) = &input.unknown_schema {
                refused.text.clone_from(&reason.text);
                refused.discreet_text.clone_from(&reason.text);
            }
        }
        for mut output in pass.emitted.split_off(first_output) {
            let Input {
                item: original,
                decoded,
                ..
            } = &chunk[output.index as usize];
            output.index = original.index;
            if let Some(Decoded { typed, json, .. }) = decoded {
                let result = self.convert(
                    typed,
                    json,
                    Some(output.value.as_deref().unwrap_or_default()),
                );
                let is_misfit = result.is_ok();
                // The original bytes may have a hidden field that the JSON form lacks.
                let before = typed.paths.is_empty().then_some(&json[..]);
                match result.and_then(|after| typed.encode(before, &after)) {
                    Ok(data) => {
                        output.value = data.map(Cow::Owned).or_else(|| original.value.clone());
                    }
                    Err(reason) => {
                        // A record is refused once, however many of its results do not fit.
                        let last = pass.refused[first_refusal..].last();
                        if last.is_none_or(|(_, record)| record != *original) {
                            pass.refuse(original, reason);
                            let (refused, _) =
                                pass.refused.last_mut().expect("it was just refused");
                            refused.is_misfit = is_misfit;
                        }
                        continue;
                    }
                }
            }
            pass.emitted.push(output);
        }
        Ok(())
    }
}
