//! Hands a child process the JSON form of values that have a schema, and encodes its results.

use std::borrow::Cow;

use super::Isolated;
use crate::fault::Fault;
use crate::item::Item;
use crate::limits::DECODED_BYTES_MAX;
use crate::pass::Pass;
use crate::schemas::{Content, Decoded, Frame, SchemaReader};

/// A record, its content, and the JSON that the process gets for it.
type Input<'i, 'a> = (&'i Item<'a>, Content<'i>, Option<Vec<u8>>);

impl Isolated {
    /// The JSON for the process, or the JSON that its `result` stands for. A `jq` filter gets the
    /// values of a union bare, unless it names one of the branches, as in `.id.string`.
    fn convert(&self, decoded: &Decoded<'_>, result: Option<&[u8]>) -> Result<Vec<u8>, String> {
        let wrappers = decoded.schema.wrappers();
        let filter = self.parameters.get("filter");
        let Some(filter) = filter.filter(|_| !wrappers.is_empty()) else {
            return Ok(result.unwrap_or(&decoded.json).to_vec());
        };
        let is_named = |name: &&str| {
            filter.match_indices(name).any(|(at, _)| {
                let (before, after) = (&filter[..at], &filter[at + name.len()..]);
                [".", ".\"", "[\"", "has(\""]
                    .iter()
                    .any(|it| before.ends_with(it))
                    && !after.starts_with(|it: char| it.is_alphanumeric() || it == '_')
            })
        };
        let kept = Vec::from_iter(wrappers.iter().map(String::as_str).filter(is_named));
        decoded
            .schema
            .unwrap_or_restore(&decoded.json, result, &kept)
    }

    pub(in crate::native) fn run_decoding<'a>(
        &self,
        schemas: &mut SchemaReader,
        items: &[Item<'a>],
        pass: &mut Pass<'_, 'a>,
    ) -> Result<(), Fault> {
        if items.iter().all(|item| Frame::of_value(item).is_none()) {
            return self.run(items, pass);
        }
        let mut rest = items.iter();
        while !rest.as_slice().is_empty() && !pass.is_stopped() {
            let (mut chunk, mut bytes) = (Vec::new(), 0);
            while bytes < DECODED_BYTES_MAX
                && let Some(item) = rest.next()
            {
                let content = schemas.read(Frame::of_value(item), &[]);
                let content = content.map_err(|cause| pass.fault(None, cause))?;
                let json = match &content {
                    Content::Bytes(_) => Ok(None),
                    Content::Decoded(decoded) => self.convert(decoded, None).map(Some),
                    Content::Unreadable(reason) => Err(reason.clone()),
                };
                match json {
                    Ok(json) => {
                        bytes += json.as_ref().map_or(0, Vec::len);
                        chunk.push((item, content, json));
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
        let inputs = (0..).zip(chunk).map(|(index, (item, _, json))| Item {
            index,
            key: item.key.clone(),
            value: json.clone().map(Cow::Owned).or_else(|| item.value.clone()),
            ..**item
        });
        let (first_output, first_refusal) = (pass.emitted.len(), pass.refused.len());
        self.run(&Vec::from_iter(inputs), pass)
            .map_err(|fault| Fault {
                index: fault.index.map(|at| chunk[at as usize].0.index),
                ..fault
            })?;

        for (refused, record) in &mut pass.refused[first_refusal..] {
            let (original, content, _) = &chunk[refused.index as usize];
            refused.index = original.index;
            record.clone_from(original);
            if let Content::Bytes(Some(reason)) = content {
                refused.text.clone_from(reason);
            }
        }
        for mut output in pass.emitted.split_off(first_output) {
            let (original, content, _) = &chunk[output.index as usize];
            output.index = original.index;
            if let Content::Decoded(decoded) = content {
                let result =
                    self.convert(decoded, Some(output.value.as_deref().unwrap_or_default()));
                let is_misfit = result.is_ok();
                match result.and_then(|json| decoded.encode(&json)) {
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
