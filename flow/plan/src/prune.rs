//! Removes work whose result no sink sees. An unused column keeps its place and becomes NULL.

use std::collections::BTreeMap;

use flow_expr::{Expr, ExprKind};
use flow_model::{Changelog, Need, Value};

use crate::{Aggregate, Keyed, Operator, Plan};

fn require(expr: &Expr, need: &Need, columns: &mut [Need]) {
    match &expr.kind {
        ExprKind::Column(index) => columns[*index].add(need),
        ExprKind::Field(row, index) => {
            let mut fields = vec![Need::Nothing; *index];
            fields.push(need.clone());
            require(row, &Need::Fields(fields), columns);
        }
        _ => expr
            .children()
            .iter()
            .for_each(|child| require(child, &Need::All, columns)),
    }
}

fn inputs_of(calls: &[Aggregate]) -> impl Iterator<Item = usize> {
    calls
        .iter()
        .flat_map(|call| call.arguments.iter().copied().chain(call.filter))
}

impl Plan {
    /// Returns, for each stateful node, what it stores of the columns of all its inputs.
    pub(crate) fn prune_for_state(&mut self, may_slide: bool) -> BTreeMap<usize, Vec<Need>> {
        self.drop_unreachable();
        for index in 0..self.nodes.len() {
            self.merge_windows(index, may_slide);
        }
        self.drop_unreachable();

        let needs = self.prune_columns(&BTreeMap::new());
        let nodes = self.nodes.iter().enumerate();
        nodes
            .filter(|(_, node)| matches!(node.operator, Operator::Keyed { .. }))
            .map(|(index, node)| {
                let stored = node.inputs.iter().flat_map(|input| needs[*input].clone());
                (index, stored.collect())
            })
            .collect()
    }

    /// Prunes again after the nodes have `moved`, and leaves what stateful operators store as it
    /// is.
    pub(crate) fn prune_around_state(
        &mut self,
        stored: &BTreeMap<usize, Vec<Need>>,
        moved: &[usize],
    ) {
        let stored = stored
            .iter()
            .map(|(node, needs)| (moved[*node], needs.clone()));
        self.prune_columns(&stored.collect());
        self.drop_unreachable();
    }

    /// Returns what is used of the output of each node. The nodes in `fixed` use that of their
    /// inputs.
    fn prune_columns(&mut self, fixed: &BTreeMap<usize, Vec<Need>>) -> Vec<Vec<Need>> {
        let mut needs: Vec<_> = self
            .nodes
            .iter()
            .map(|node| vec![Need::Nothing; node.columns.len()])
            .collect();
        let live = self.feeding_sinks();
        for index in (0..self.nodes.len()).rev().filter(|index| live[*index]) {
            let inputs = self.nodes[index].inputs.clone();
            let width = inputs.iter().map(|input| needs[*input].len()).sum();
            let mut used = match fixed.get(&index) {
                Some(used) => used.clone(),
                None => self.prune_node(index, needs[index].clone(), width),
            }
            .into_iter();
            for input in inputs {
                needs[input]
                    .iter_mut()
                    .zip(&mut used)
                    .for_each(|(need, used)| need.add(&used));
            }
        }
        needs
    }

    /// Only an upsert sink with the key of its input can do without the old row of an update.
    pub(crate) fn mark_update_before(&mut self) {
        for index in (0..self.nodes.len()).rev() {
            let node = &self.nodes[index];
            let update_before = match node.operator {
                Operator::Project(_) => node.update_before,
                Operator::Sink(sink) if !self.is_view(sink) => {
                    let (sink, key) = (&self.sinks[sink], &self.sinks[sink].table.primary_key);
                    let is_key = |other: &Vec<usize>| {
                        other.len() == key.len() && other.iter().all(|column| key.contains(column))
                    };
                    sink.changelog != Changelog::Upsert || !node.unique_keys.iter().any(is_key)
                }
                _ => true,
            };
            for input in node.inputs.clone() {
                self.nodes[input].update_before |= update_before;
            }
        }
    }

    /// Returns what the node needs of the `width` columns of all its inputs.
    fn prune_node(&mut self, index: usize, mut output: Vec<Need>, width: usize) -> Vec<Need> {
        // Most operators pass their input columns on, in front of their own.
        let mut used = output.clone();
        used.resize(width, Need::Nothing);
        let mut whole = Vec::new();
        match &mut self.nodes[index].operator {
            Operator::Source(source, watermark) => {
                watermark
                    .iter()
                    .for_each(|expr| require(expr, &Need::All, &mut output));
                self.sources[*source].needs = output;
            }
            Operator::Start => {}
            Operator::Sink(_) | Operator::Service(_) => used.fill(Need::All),
            Operator::Union => used = output.into_iter().cycle().take(width).collect(),
            Operator::Filter(expr) | Operator::Unnest(expr, _) => {
                require(expr, &Need::All, &mut used)
            }
            Operator::Lookup(lookup) => {
                lookup
                    .expressions()
                    .for_each(|expr| require(expr, &Need::All, &mut output));
                used = output;
                used.truncate(width);
            }
            Operator::Windows(time, _) => whole.push(time.column),
            Operator::Project(exprs) => {
                used.fill(Need::Nothing);
                for (expr, need) in exprs.iter_mut().zip(&output) {
                    if need.any() {
                        require(expr, need, &mut used)
                    } else {
                        expr.kind = ExprKind::Literal(Value::Null)
                    }
                }
            }
            Operator::Keyed { keys, logic, .. } => {
                whole.extend(&keys[0]);
                if let Keyed::Join(join)
                | Keyed::IntervalJoin(join, ..)
                | Keyed::TemporalJoin(join, _) = logic
                {
                    whole.extend(keys[1].iter().map(|key| join.widths[0] + key));
                    join.condition
                        .iter()
                        .for_each(|expr| require(expr, &Need::All, &mut used));
                }
                match logic {
                    Keyed::Aggregate(calls, _) | Keyed::EarlyAggregate(calls, ..) => {
                        used.fill(Need::Nothing);
                        whole.extend(inputs_of(calls));
                    }
                    Keyed::MergedWindows(merged) => {
                        used.fill(Need::Nothing);
                        whole.extend(inputs_of(&merged.calls).chain([merged.time.column]));
                    }
                    Keyed::Pattern(pattern) => {
                        used.fill(Need::Nothing);
                        for expr in pattern.references.iter().flat_map(|it| &it.arguments) {
                            require(expr, &Need::All, &mut used);
                        }
                        whole.push(pattern.time.column);
                        whole.extend(pattern.order.iter().map(|key| key.column));
                    }
                    Keyed::Sessions(time, _) => whole.push(time.column),
                    Keyed::Rank(rank) => {
                        rank.numbered = output[width].any();
                        whole.extend(rank.order.iter().map(|key| key.column));
                    }
                    Keyed::Over(time, _, calls) => {
                        whole.extend(inputs_of(calls).chain([time.column]))
                    }
                    Keyed::IntervalJoin(join, [left, right], _)
                    | Keyed::TemporalJoin(join, [left, right]) => {
                        whole.extend([left.column, join.widths[0] + right.column])
                    }
                    Keyed::SortedOver(over) => {
                        whole.extend(inputs_of(std::slice::from_ref(&over.call)));
                        whole.extend(over.order.iter().map(|key| key.column));
                    }
                    Keyed::During(start) => whole.extend([start.column]),
                    Keyed::Sort(time, order) => {
                        whole.extend(time.map(|time| time.column));
                        whole.extend(order.iter().map(|key| key.column));
                    }
                    Keyed::Join(_) | Keyed::Normalize | Keyed::Materialize | Keyed::OldRows(_) => {}
                }
            }
        }
        whole
            .into_iter()
            .for_each(|column| used[column] = Need::All);
        used
    }

    /// Whether each node is one of `roots` or feeds one.
    pub fn reachable(&self, roots: impl Fn(usize) -> bool) -> Vec<bool> {
        let mut live: Vec<_> = (0..self.nodes.len()).map(roots).collect();
        for (index, node) in self.nodes.iter().enumerate().rev() {
            if live[index] {
                node.inputs.iter().for_each(|input| live[*input] = true);
            }
        }
        live
    }

    fn feeding_sinks(&self) -> Vec<bool> {
        self.reachable(|index| matches!(self.nodes[index].operator, Operator::Sink(_)))
    }

    pub(crate) fn drop_unreachable(&mut self) {
        let live = self.feeding_sinks();
        self.named_states.retain(|state| live[state.node]);
        let (sources, mut moved) = (std::mem::take(&mut self.sources), Vec::new());
        for (mut node, live) in std::mem::take(&mut self.nodes).into_iter().zip(live) {
            moved.push(self.nodes.len());
            if live {
                node.inputs
                    .iter_mut()
                    .for_each(|input| *input = moved[*input]);
                if let Operator::Source(source, _) = &mut node.operator {
                    self.sources.push(sources[*source].clone());
                    *source = self.sources.len() - 1;
                }
                self.nodes.push(node);
            }
        }
        for state in &mut self.named_states {
            state.node = moved[state.node];
        }
    }
}
