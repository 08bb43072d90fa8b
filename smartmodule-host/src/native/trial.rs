//! Tries a step on made-up records, to find out whether its results can keep their schema.

use std::sync::Arc;

use thalweg_model::Timestamp;

use super::{Native, Operation};
use crate::schemas::SchemaSource;
use crate::{Chain, ChainOutput, Item, OnRefusal, Session, Step};

impl Native {
    /// Returns why the step cannot run on values like these. They are alternatives, so it is enough
    /// that the step works on one of them. This may wait for a process.
    #[must_use]
    pub fn misfit(&self, samples: &[Vec<u8>], schemas: &Arc<dyn SchemaSource>) -> Option<String> {
        let is_jq = matches!(self.name, "jq" | "jaq");
        let mut output = self.clone().try_on(samples, schemas)?;
        if is_jq && output == ChainOutput::default() {
            output = self.selecting_all().try_on(samples, schemas)?;
        }
        // A mask leaves a message without its field alone, which shows nothing.
        let is_mask = matches!(self.operation, Operation::MaskJson { .. });
        if output
            .items
            .iter()
            .any(|it| !(is_mask && it.is_unchanged()))
        {
            return None;
        }
        // A program's own errors may be due to the made-up values.
        let mut refused = output.refused.into_iter();
        Some(refused.find(|it| !is_jq || it.is_misfit)?.text)
    }

    /// The same `jq` step, in which a made-up record gets past the `select`.
    fn selecting_all(&self) -> Self {
        let mut copy = self.clone();
        if let Operation::Isolated(step) = &mut copy.operation
            && let Some(filter) = step.parameters.get_mut("filter")
            // A second `select` may choose the members to delete, for example.
            && filter.matches("select").count() == 1
        {
            filter.insert_str(0, "def select(f): .; ");
        }
        copy
    }

    fn try_on<'a>(
        self,
        samples: &'a [Vec<u8>],
        schemas: &Arc<dyn SchemaSource>,
    ) -> Option<ChainOutput<'a>> {
        let items = (0..).zip(samples).map(|(index, value)| Item {
            index,
            offset: index.into(),
            timestamp: Timestamp(0),
            key: None,
            value: Some(value.into()),
            headers: None,
        });
        let mut session = Session::new(&Arc::new(Chain {
            steps: vec![Step::Native(self)],
        }));
        session.set_schemas(Some(Arc::clone(schemas)));
        let mut output = session.run(items.collect(), OnRefusal::LeaveOut).ok()?;
        // The step is not meant for a message that lacks its fields.
        output.refused.retain(|it| !it.is_unbound);
        Some(output)
    }
}
