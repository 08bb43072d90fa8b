//! Plans as text. The names and schemas of state are stored with a job, so their text is part of
//! the state format.

use flow_expr::ExprKind;
use flow_model::Value;

use crate::{Aggregate, Keyed, Node, Operator, Plan, SortKey, WindowShape, Windows, lineage};

/// The state of one operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateDescription {
    /// The operator's node.
    pub node: usize,
    /// The sink that it feeds, its kind and its key.
    pub name: String,
    /// What it stores. State is kept across a change of the script if name and schema are the same.
    pub schema: String,
    /// The start of all its keys. The first byte is never 0 or 255.
    pub prefix: [u8; 4],
}

fn list(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}

pub(crate) fn describe_windows(windows: &Windows) -> String {
    let how = if windows.cumulative {
        "in steps of"
    } else {
        "every"
    };
    format!(
        "{} ms {how} {} ms from {}",
        windows.size, windows.step, windows.offset
    )
}

pub(crate) fn describe_shape(shape: WindowShape) -> String {
    match shape {
        WindowShape::Panes(windows) => format!("panes of {}", describe_windows(&windows)),
        WindowShape::Growing(windows) => describe_windows(&windows),
        WindowShape::Sliding(windows) => format!("sliding {}", describe_windows(&windows)),
        WindowShape::Sessions(gap) => format!("sessions with gap {gap} ms"),
    }
}

impl Operator {
    /// The kind of operator.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Source(..) => "Source",
            Self::Start => "Values",
            Self::Filter(_) => "Filter",
            Self::Project(_) => "Project",
            Self::Union => "Union",
            Self::Unnest(..) => "Unnest",
            Self::Windows(..) => "Windows",
            Self::Lookup(_) => "LookupJoin",
            Self::Sink(_) => "Sink",
            Self::Service(_) => "Service",
            Self::Keyed { logic, .. } => match logic {
                Keyed::Aggregate(_, None) => "Aggregate",
                Keyed::Aggregate(..) | Keyed::MergedWindows(_) => "WindowAggregate",
                Keyed::EarlyAggregate(..) => "EarlyWindowAggregate",
                Keyed::Sessions(..) => "Sessions",
                Keyed::Rank(_) => "Rank",
                Keyed::Over(..) | Keyed::SortedOver(_) => "Over",
                Keyed::Join(_) => "Join",
                Keyed::IntervalJoin(.., None) => "WindowJoin",
                Keyed::IntervalJoin(..) => "IntervalJoin",
                Keyed::TemporalJoin(..) => "TemporalJoin",
                Keyed::Normalize => "Normalize",
                Keyed::Materialize => "Materialize",
                Keyed::OldRows(_) => "OldRows",
                Keyed::During(_) => "During",
                Keyed::Sort(..) => "Sort",
                Keyed::Pattern(_) => "Match",
            },
        }
    }
}

impl Plan {
    /// One line for each operator.
    pub fn explain(&self) -> String {
        let line = |(index, node): (usize, &Node)| {
            let inputs: String = node
                .inputs
                .iter()
                .map(|input| format!(" <- #{input}"))
                .collect();
            format!(
                "#{index} {}({}){inputs}{}\n",
                node.operator.name(),
                self.details(node),
                if node.updates { ", updating" } else { "" }
            )
        };
        self.nodes.iter().enumerate().map(line).collect()
    }

    fn names(&self, node: &Node, columns: &[usize]) -> String {
        list(
            columns
                .iter()
                .map(|column| self.nodes[node.inputs[0]].columns[*column].name.clone()),
        )
    }

    fn details(&self, node: &Node) -> String {
        let call = |call: &Aggregate| {
            let filter = call
                .filter
                .map(|filter| format!(" FILTER {}", self.names(node, &[filter])))
                .unwrap_or_default();
            format!(
                "{}({}{}){filter}",
                call.label(),
                if call.distinct { "DISTINCT " } else { "" },
                self.names(node, &call.arguments)
            )
        };
        let order = |key: &SortKey| {
            let (direction, nulls) = (
                if key.descending { "DESC" } else { "ASC" },
                if key.nulls_first { "FIRST" } else { "LAST" },
            );
            format!(
                "{} {direction} NULLS {nulls}",
                self.names(node, &[key.column])
            )
        };
        match &node.operator {
            Operator::Source(source, _) => self.sources[*source].table.name.clone(),
            Operator::Sink(sink) => self.sinks[*sink].table.name.clone(),
            Operator::Service(service) => service.details.clone(),
            Operator::Start | Operator::Union => String::new(),
            Operator::Filter(expr) | Operator::Unnest(expr, _) => expr.to_string(),
            Operator::Project(exprs) => list(exprs.iter().map(ToString::to_string)),
            Operator::Lookup(lookup) => {
                let keys = lookup
                    .keys
                    .iter()
                    .map(|(_, at)| lookup.table.columns[*at].name.clone());
                format!(
                    "{} by [{}] on [{}]",
                    lookup.table.name,
                    list(keys),
                    list(lookup.condition.iter().map(ToString::to_string))
                )
            }
            Operator::Windows(_, windows) => describe_windows(windows),
            Operator::Keyed { keys, logic, .. } => {
                let details = match logic {
                    Keyed::Aggregate(calls, _) | Keyed::EarlyAggregate(calls, ..) => {
                        list(calls.iter().map(call))
                    }
                    Keyed::MergedWindows(merged) => format!(
                        "{} in {}",
                        list(merged.calls.iter().map(call)),
                        describe_shape(merged.shape)
                    ),
                    Keyed::Over(_, frame, calls) => {
                        format!("{} over {frame:?}", list(calls.iter().map(call)))
                    }
                    Keyed::SortedOver(over) => format!(
                        "{} over {:?} by [{}]",
                        call(&over.call),
                        over.frame,
                        list(over.order.iter().map(order))
                    ),
                    Keyed::Sessions(_, gap) => format!("gap {gap} ms"),
                    Keyed::Rank(rank) => format!(
                        "{} {} by [{}]",
                        if rank.latest_first { "latest" } else { "first" },
                        rank.limit,
                        list(rank.order.iter().map(order))
                    ),
                    Keyed::Join(join)
                    | Keyed::IntervalJoin(join, ..)
                    | Keyed::TemporalJoin(join, _) => {
                        format!(
                            "{:?} with {:?} on [{}]",
                            join.kind,
                            keys[1],
                            list(join.condition.iter().map(ToString::to_string))
                        )
                    }
                    Keyed::Pattern(pattern) => format!(
                        "{pattern}, by {} and [{}]",
                        self.names(node, &[pattern.time.column]),
                        list(pattern.order.iter().map(order))
                    ),
                    Keyed::Sort(_, keys) => list(keys.iter().map(order)),
                    Keyed::During(_) => String::new(),
                    Keyed::Normalize | Keyed::Materialize => "rows".to_owned(),
                    Keyed::OldRows(old_rows) if old_rows.is_unique => "one row".to_owned(),
                    Keyed::OldRows(_) => "rows".to_owned(),
                };
                format!("key [{}], {details}", self.names(node, &keys[0]))
            }
        }
    }

    /// The columns of an input. The planner puts a projection before each stateful operator, which
    /// shows the unused ones.
    fn stored_columns(&self, input: &Node, lineage: &[String]) -> String {
        let unused = |index: usize| matches!(&input.operator, Operator::Project(exprs) if exprs[index].kind == ExprKind::Literal(Value::Null));
        let columns = input.columns.iter().enumerate().map(|(index, column)| {
            if unused(index) {
                "_".to_owned()
            } else if lineage[index] == column.name {
                format!("{} {}", column.name, column.data_type)
            } else {
                format!("{} {} = {}", column.name, column.data_type, lineage[index])
            }
        });
        format!(
            "{}({})",
            if input.updates { "updating " } else { "" },
            list(columns)
        )
    }

    /// What decides which rows a node holds. State of other windows or join intervals would give
    /// partial results, and another filter on updates would retract rows that were never added, or
    /// leave rows behind.
    fn conditions(&self, node: usize, lineage: &[Vec<String>]) -> String {
        let upstream = self.nodes.iter().zip(self.reachable(|index| index == node));
        upstream
            .filter(|(_, feeds)| *feeds)
            .filter_map(|(node, _)| match &node.operator {
                Operator::Windows(..) => Some(format!(" in {}", self.details(node))),
                Operator::Keyed {
                    logic: Keyed::MergedWindows(merged),
                    ..
                } => Some(format!(" in {}", describe_shape(merged.shape))),
                Operator::Filter(expr) if node.updates => Some(format!(
                    " where {}",
                    lineage::of_expr(expr, &lineage[node.inputs[0]])
                )),
                Operator::Keyed {
                    logic: Keyed::IntervalJoin(.., Some((from, to))),
                    ..
                } => Some(format!(" within {from} to {to} ms")),
                _ => None,
            })
            .collect()
    }

    /// The state of each stateful operator, and of each sink that holds the changes of a view.
    pub fn states(&self) -> Vec<StateDescription> {
        if self.named_states.is_empty() {
            self.describe_states()
        } else {
            self.named_states.clone()
        }
    }

    /// Their prefixes depend on their schemas, so that a changed one can start beside the old one.
    pub(crate) fn name_old_rows(&mut self) {
        for mut state in self.describe_states() {
            if let Operator::Keyed {
                logic: Keyed::OldRows(_),
                ..
            } = self.nodes[state.node].operator
            {
                let mut text = format!("{} {}", state.name, state.schema);
                while self
                    .named_states
                    .iter()
                    .any(|other| other.prefix == prefix(&text))
                {
                    text.push('+');
                }
                state.prefix = prefix(&text);
                self.named_states.push(state);
            }
        }
    }

    pub(crate) fn describe_states(&self) -> Vec<StateDescription> {
        let lineage = lineage::of_columns(self);
        let mut states: Vec<StateDescription> = Vec::new();
        for (root, node) in self.nodes.iter().enumerate() {
            if let Operator::Service(service) = &node.operator {
                for (name, schema) in &service.states {
                    let mut name = name.clone();
                    while states.iter().any(|state| state.prefix == prefix(&name)) {
                        name.push('+');
                    }
                    states.push(StateDescription {
                        node: root,
                        prefix: prefix(&name),
                        name,
                        schema: schema.clone(),
                    });
                }
            }
            let Operator::Sink(sink) = node.operator else {
                continue;
            };
            let feeds = self.reachable(|index| index == root);
            for (index, node) in self.nodes.iter().enumerate() {
                let key = match &node.operator {
                    Operator::Keyed { keys, .. } => &keys[0][..],
                    _ if index == root && self.is_view(sink) => &[],
                    _ => continue,
                };
                if !feeds[index] || states.iter().any(|state| state.node == index) {
                    continue;
                }
                let mut name = format!(
                    "{}/{}({})",
                    self.sinks[sink].table.name,
                    node.operator.name(),
                    self.names(node, key)
                );
                while states.iter().any(|state| state.prefix == prefix(&name)) {
                    name.push('+');
                }
                let schema = format!(
                    "{} of {}",
                    self.details(node),
                    list(node.inputs.iter().map(|input| {
                        self.stored_columns(&self.nodes[*input], &lineage[*input])
                    }))
                );
                let mut schema = schema + &self.conditions(index, &lineage);
                if self.postpones_changes(index) {
                    schema += " as net changes";
                    schema.extend(self.rank_limit(index).map(|it| format!(" up to {it}")));
                }
                states.push(StateDescription {
                    node: index,
                    prefix: prefix(&name),
                    name,
                    schema,
                });
            }
        }
        // Equal states are named by their order. Their filters keep them from changing places
        // unnoticed.
        let unnumbered: Vec<_> = states
            .iter()
            .map(|state| {
                (
                    state.name.trim_end_matches('+').to_owned(),
                    state.schema.clone(),
                )
            })
            .collect();
        for (state, own) in states.iter_mut().zip(&unnumbered) {
            if unnumbered.iter().filter(|other| *other == own).count() > 1 {
                state.schema += &self.selection(state.node, &lineage);
            }
        }
        states
    }

    /// The tables and filters that feed a node.
    fn selection(&self, node: usize, lineage: &[Vec<String>]) -> String {
        let upstream = self.nodes.iter().zip(self.reachable(|index| index == node));
        upstream
            .filter(|(_, feeds)| *feeds)
            .filter_map(|(node, _)| match &node.operator {
                Operator::Source(..) => Some(format!(" from {}", self.details(node))),
                Operator::Filter(expr) => Some(format!(
                    " where {}",
                    lineage::of_expr(expr, &lineage[node.inputs[0]])
                )),
                _ => None,
            })
            .collect()
    }
}

fn prefix(name: &str) -> [u8; 4] {
    let mut prefix = twox_hash::XxHash32::oneshot(0, name.as_bytes()).to_be_bytes();
    prefix[0] = prefix[0].clamp(1, 254);
    prefix
}
