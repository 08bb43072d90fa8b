//! Applies the transforms of `produce`, before records are encoded and partitioned.

use std::borrow::Cow;
use std::sync::Arc;

use thalweg_model::Timestamp;
use thalweg_smartmodule_host::{Chain, Item, Session};

use crate::commands::chain;
use crate::failure::Failure;
use crate::record::Draft;

/// A chain with one state for the whole input.
#[derive(Debug)]
pub(super) struct Transform {
    chain: Arc<Chain>,
    session: Session,
    /// The number of input records so far.
    count: i64,
}

impl Transform {
    pub(super) fn new(chain: Arc<Chain>) -> Result<Self, Failure> {
        if chain
            .steps
            .iter()
            .any(|step| step.name() == "filter-header")
        {
            let failure = Failure::new("produce cannot run filter-header");
            return Err(failure.fix("add the step to the topic's produce.transforms"));
        }
        Ok(Self {
            session: Session::new(&chain),
            chain,
            count: 0,
        })
    }

    /// Appends what the records become to `out`. A refused record ends the input, as a malformed line
    /// does.
    pub(super) fn apply(&mut self, drafts: &[Draft], out: &mut Vec<Draft>) -> Result<(), Failure> {
        let (first, now) = (self.count, crate::clock::now());
        let items = (0..).zip(drafts).map(|(index, draft)| Item {
            index,
            offset: first + i64::from(index),
            timestamp: draft.timestamp.map_or(now, Timestamp),
            key: draft.key.as_deref().map(Cow::Borrowed),
            value: draft.value.as_deref().map(Cow::Borrowed),
            headers: None,
        });
        let items = Vec::from_iter(items);
        self.count = items.last().map_or(first, |last| last.offset + 1);
        let output = chain::run(&self.chain, &mut self.session, items)
            .map_err(|fault| Failure::new("cannot transform the input").why(fault.to_string()))?;

        let refused = output.refused.first();
        let end = refused.map_or(u32::MAX, |refused| refused.index);
        let passed = output.items.into_iter().take_while(|item| item.index < end);
        out.extend(passed.map(|item| {
            let draft = &drafts[item.index as usize];
            Draft {
                key: item.key.map(Cow::into_owned),
                value: item.value.map(Cow::into_owned),
                headers: draft.headers.clone(),
                timestamp: draft.timestamp,
                is_copy: draft.is_copy,
                schemas: draft.schemas.clone(),
            }
        }));
        refused.map_or(Ok(()), |refused| {
            let what = format!("cannot transform record {}", refused.offset + 1);
            Err(Failure::new(what).why(refused.to_string()))
        })
    }
}
