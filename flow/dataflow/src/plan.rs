//! Converts a dataflow to a plan, with a source for each input of each service, the services, and a
//! sink for each topic and state.

use flow_model::{Changelog, DataType, Field, Need, Options, Zone};
use flow_plan::{Column, Node, Operator, Plan, Position, Settings, Sink, Source, Table};

use crate::Dataflow;
use crate::grammar::{Anchor, Start};
use crate::model::{Input, Service, State};
use crate::schema::Type;

/// How long a partition that is caught up and silent holds back the windows of its service.
const PARTITION_IDLE_TIMEOUT: &str = "1 s";

/// Whether queries read some job's state from this topic.
pub fn is_state_topic(topic: &str) -> bool {
    let parts = topic.rsplit_once("-state.");
    let is_of_pool = |job: &str| job.starts_with("_flow-") || job.starts_with("_flow.");
    parts.is_some_and(|(job, state)| is_of_pool(job) && !state.contains('-'))
}

fn column(name: &str, data_type: DataType, metadata: Option<&str>) -> Column {
    Column::new(Field::new(name, data_type), metadata.map(str::to_owned))
}

fn table(name: &str, columns: Vec<Column>, options: &[(&str, &str)]) -> Table {
    Table {
        name: name.to_owned(),
        columns,
        primary_key: Vec::new(),
        partition_keys: Vec::new(),
        options: options.iter().copied().collect::<Options>(),
        position: Position::default(),
    }
}

/// Records as key and value, followed by `metadata`.
fn raw_table(name: &str, topic: &str, metadata: &[(&str, DataType)]) -> Table {
    let parts = ["key", "value"].map(|name| column(name, DataType::Bytes, None));
    let metadata = metadata.iter();
    let metadata = metadata.map(|(key, data_type)| column(key, data_type.clone(), Some(key)));
    let options = [
        ("connector", "kafka"),
        ("topic", topic),
        ("key.format", "raw"),
        ("key.fields", "key"),
        ("value.format", "raw"),
        ("value.fields-include", "EXCEPT_KEY"),
    ];
    table(name, parts.into_iter().chain(metadata).collect(), &options)
}

pub(crate) fn sql_type(data_type: &Type) -> DataType {
    match data_type {
        Type::Bool => DataType::Boolean,
        Type::Number("f32" | "f64") => DataType::Double,
        Type::Number("u64") => DataType::Decimal(20, 0),
        Type::Number(_) => DataType::BigInt,
        Type::Option(value) => sql_type(value),
        _ => DataType::String,
    }
}

impl State {
    /// The columns that queries see.
    pub(crate) fn fields(&self) -> Vec<Field> {
        let own = self
            .columns
            .iter()
            .map(|(name, it)| Field::new(name, sql_type(it)));
        std::iter::once(Field::new("_key", DataType::String))
            .chain(own)
            .chain([Field::new("_updated_at", DataType::BigInt)])
            .collect()
    }
}

impl Service {
    fn details(&self) -> String {
        let steps = self.program.steps.iter();
        let mut parts: Vec<_> = steps
            .map(|step| format!("{} {}", step.kind, step.name))
            .collect();
        if !parts.is_empty() {
            parts.insert(0, format!("{:?}", self.language));
        }
        parts.insert(0, self.name.clone());
        parts.join(", ") + &self.windows()
    }

    fn windows(&self) -> String {
        self.window.map_or_else(String::new, |it| {
            format!(
                " in {} ms every {} ms from {}",
                it.size, it.slide, it.offset
            )
        })
    }
}

impl Dataflow {
    fn source(&self, service: &Service, input: &Input) -> Source {
        let mut metadata = vec![("timestamp", DataType::TimestampLtz(3))];
        if self.dead_letter_topic.is_some() {
            metadata.extend([("partition", DataType::Int), ("offset", DataType::BigInt)]);
        }
        let mut table = match input {
            Input::Topic(topic) => {
                let topic = &self.topics[*topic];
                let name = format!("{}/{}", service.name, topic.name);
                let mut table = raw_table(&name, &topic.name, &metadata);
                let start = topic.start.unwrap_or(Start {
                    position: Anchor::End,
                    value: 0,
                });
                let (mode, key) = match start.position {
                    Anchor::Beginning => ("earliest-offset", "scan.startup.distance"),
                    Anchor::End => ("latest-offset", "scan.startup.distance"),
                    Anchor::Offset => ("earliest-offset", "scan.startup.offset"),
                };
                table.options.set("scan.startup.mode", mode);
                table.options.set(key, start.value.to_string());
                table
            }
            Input::Schedule { name, cron } => {
                let name = format!("{}/{name}", service.name);
                let columns = raw_table("", "", &metadata[..1]).columns;
                table(&name, columns, &[("connector", "schedule"), ("cron", cron)])
            }
        };
        table
            .options
            .set("scan.watermark.idle-timeout", PARTITION_IDLE_TIMEOUT);
        Source {
            needs: vec![Need::All; table.columns.len()],
            table,
            changelog: Changelog::Append,
            has_watermark: service.window.is_some(),
            needs_old_rows: false,
            has_untracked_rows: false,
            watermark_lags: true,
            watermark_interval_ms: None,
        }
    }

    fn states_of(&self, index: usize) -> Vec<(String, String)> {
        let service = &self.services[index];
        let own = self.states.iter().filter(|state| state.service == index);
        let own = own.map(|state| {
            let columns = state
                .columns
                .iter()
                .map(|(name, it)| format!("{name} {it}"));
            (state.name.as_str(), Vec::from_iter(columns).join(", "))
        });
        own.chain(service.window.map(|_| ("(windows)", "open".to_owned())))
            .map(|(name, schema)| {
                (
                    format!("{}/{name}", service.name),
                    schema + &service.windows(),
                )
            })
            .collect()
    }

    /// Each sink, with the services that write it.
    fn sinks(&self, state_prefix: &str) -> Vec<(Table, Vec<usize>)> {
        let services = |writes: &dyn Fn(&Service) -> bool| {
            Vec::from_iter((0..self.services.len()).filter(|index| writes(&self.services[*index])))
        };
        let topics = self.written.iter().map(|index| {
            let topic = &self.topics[*index];
            let mut table = raw_table(&topic.name, &topic.name, &[]);
            if let Some(codec) = &topic.compression {
                table.options.set("properties.compression.type", codec);
            }
            (
                table,
                services(&|service| service.outputs.contains(&Some(*index))),
            )
        });
        let states = self.states.iter().map(|state| {
            let mut columns: Vec<_> = state
                .fields()
                .into_iter()
                .map(|it| Column::new(it, None))
                .collect();
            columns[0].nullable = false;
            if self.services[state.service].window.is_some() {
                columns.push(column("_window_start", DataType::TimestampLtz(3), None));
            }
            let options = [
                ("connector", "upsert-kafka"),
                ("topic", &format!("{state_prefix}{}", state.table)),
                ("key.format", "raw"),
                ("value.format", "json"),
            ];
            let table = Table {
                primary_key: vec![0],
                ..table(&state.table, columns, &options)
            };
            (table, vec![state.service])
        });
        let dead_letters = self.dead_letter_topic.iter().map(|topic| {
            let headers = ("headers", DataType::map(DataType::String, DataType::Bytes));
            (raw_table(topic, topic, &[headers]), services(&|_| true))
        });
        topics.chain(states).chain(dead_letters).collect()
    }

    /// The table of each state, with the other services whose queries read it.
    pub fn state_readers(&self) -> Vec<(String, Vec<usize>)> {
        let readers = |(index, state): (usize, &State)| {
            let reads = |at: &usize| self.services[*at].visible.iter().any(|it| it.1 == index);
            let others = (0..self.services.len()).filter(|at| *at != state.service);
            (state.table.clone(), others.filter(reads).collect())
        };
        self.states.iter().enumerate().map(readers).collect()
    }

    /// The plan of a job whose state topics start with this prefix. Its Kafka tables still need
    /// their servers.
    pub fn plan(&self, state_prefix: &str) -> Plan {
        let mut plan = Plan::new(Settings::new(Zone::UTC));
        let mut add = |operator, inputs| {
            plan.nodes.push(Node {
                operator,
                inputs,
                columns: Vec::new(),
                updates: false,
                unique_keys: Vec::new(),
                update_before: false,
                optional_in_retractions: Vec::new(),
            });
            plan.nodes.len() - 1
        };
        let mut nodes = Vec::new();
        for (index, service) in self.services.iter().enumerate() {
            let mut inputs = Vec::new();
            for input in &service.inputs {
                inputs.push(add(Operator::Source(plan.sources.len(), None), Vec::new()));
                plan.sources.push(self.source(service, input));
            }
            let operator = Operator::Service(flow_plan::Service {
                index,
                details: service.details(),
                states: self.states_of(index),
            });
            nodes.push(add(operator, inputs));
        }
        for (table, writers) in self.sinks(state_prefix) {
            let inputs = writers.into_iter().map(|service| nodes[service]).collect();
            add(Operator::Sink(plan.sinks.len()), inputs);
            plan.sinks.push(Sink {
                changelog: match table.primary_key[..] {
                    [] => Changelog::Append,
                    _ => Changelog::Upsert,
                },
                table,
                is_query: false,
            });
        }
        plan
    }
}
