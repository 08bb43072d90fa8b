//! Hands a child process the JSON form of values that have a schema, and encodes its results.

use std::borrow::Cow;

use super::Isolated;
use crate::fault::Fault;
use crate::item::Item;
use crate::limits::DECODED_BYTES_MAX;
use crate::pass::Pass;
use crate::schemas::{Content, Frame, SchemaReader};

impl Isolated {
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
                match &content {
                    Content::Bytes(_) => {}
                    Content::Decoded(decoded) => bytes += decoded.json.len(),
                    Content::Unreadable(reason) => {
                        if pass.refuse(item, reason.clone()) {
                            continue;
                        }
                        return Ok(());
                    }
                }
                chunk.push((item, content));
            }
            self.run_chunk(&chunk, pass)?;
        }
        Ok(())
    }

    fn run_chunk<'a>(
        &self,
        chunk: &[(&Item<'a>, Content<'_>)],
        pass: &mut Pass<'_, 'a>,
    ) -> Result<(), Fault> {
        // Records share an index after an array-map, so they are numbered by their place in the chunk.
        let inputs = (0..).zip(chunk).map(|(index, (item, content))| Item {
            index,
            key: item.key.clone(),
            value: match content {
                Content::Decoded(decoded) => Some(Cow::Owned(decoded.json.clone())),
                Content::Bytes(_) | Content::Unreadable(_) => item.value.clone(),
            },
            ..**item
        });
        let (first_output, first_refusal) = (pass.emitted.len(), pass.refused.len());
        self.run(&Vec::from_iter(inputs), pass)
            .map_err(|fault| Fault {
                index: fault.index.map(|at| chunk[at as usize].0.index),
                ..fault
            })?;

        for (refused, record) in &mut pass.refused[first_refusal..] {
            let (original, content) = &chunk[refused.index as usize];
            refused.index = original.index;
            record.clone_from(original);
            if let Content::Bytes(Some(reason)) = content {
                refused.text.clone_from(reason);
            }
        }
        for mut output in pass.emitted.split_off(first_output) {
            let (original, content) = &chunk[output.index as usize];
            output.index = original.index;
            if let Content::Decoded(decoded) = content {
                match decoded.encode(output.value.as_deref().unwrap_or_default()) {
                    Ok(data) => {
                        output.value = data.map(Cow::Owned).or_else(|| original.value.clone());
                    }
                    Err(reason) => {
                        // A record is refused once, however many of its results do not fit.
                        let last = pass.refused[first_refusal..].last();
                        if last.is_none_or(|(_, record)| record != *original) {
                            pass.refuse(original, reason);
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
