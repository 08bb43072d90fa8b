//! The ids under which a job stores the offsets and watermarks of its sources.

use crate::{Operator, Plan};

impl Plan {
    /// Returns a unique id for each source. By default it is the name of the source's table, with
    /// `#2` and so on for further scans of that table.
    pub fn source_ids(&self) -> Vec<String> {
        let id = |index: usize| {
            let name = &self.sources[index].table.name;
            let scans = self.sources[..=index]
                .iter()
                .filter(|it| it.table.name == *name);
            match (self.kept_source_ids.get(&index), scans.count()) {
                (Some(id), _) => id.clone(),
                (None, 1) => name.clone(),
                (None, count) => format!("{name}#{count}"),
            }
        };
        (0..self.sources.len()).map(id).collect()
    }

    /// Gives the sources the ids that an earlier version of the job has used for them.
    pub fn set_source_ids(&mut self, ids: Vec<String>) {
        for (index, (old, new)) in self.source_ids().into_iter().zip(ids).enumerate() {
            if old != new {
                self.kept_source_ids.insert(index, new);
            }
        }
    }

    /// Returns the part of the plan that feeds these sinks. Its sources and states keep their ids.
    pub fn restricted_to(&self, sinks: &[usize]) -> Self {
        let mut part = Self {
            sinks: sinks.iter().map(|at| self.sinks[*at].clone()).collect(),
            earlier: None,
            ..self.clone()
        };
        for node in &mut part.nodes {
            if let Operator::Sink(sink) = node.operator {
                let kept = sinks.iter().position(|at| *at == sink);
                node.operator = kept.map_or(Operator::Union, Operator::Sink);
            }
        }
        let live = part.reachable(|index| matches!(part.nodes[index].operator, Operator::Sink(_)));
        let all = self.source_ids();
        let ids = self
            .nodes
            .iter()
            .zip(live)
            .filter_map(|(node, is_live)| match node.operator {
                Operator::Source(source, _) if is_live => Some(all[source].clone()),
                _ => None,
            });
        part.drop_unreachable();
        part.set_source_ids(ids.collect());
        part
    }
}
