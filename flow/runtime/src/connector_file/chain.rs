//! The transforms of a connector: built-in ones, the broker's native steps, and SmartModules.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::Arc;

use flow_connect::{Lookback, TransformSpec};
use flow_connector_api::source::Positions;
use flow_connector_api::table_job::{CountStep, Transforms};
use flow_connector_api::{Context, Record, Result};
use flow_kafka::client::{Partitions, ReaderOptions, Start, TopicReader};
use flow_kafka::table::registry;
use flow_state::clock;
use flow_transforms::{Transform, short_name};
use thalweg_client::{Client, ClientError};
use thalweg_model::Timestamp;
use thalweg_model::batch::Headers;
use thalweg_smartmodule_host::native::Native;
use thalweg_smartmodule_host::schemas::{Part, SchemaSource};
use thalweg_smartmodule_host::{
    self as host, Allocation, Engine, Item, Module, OnRefusal, Session,
};
use thalweg_wire::messages::DescribeSmartModulesRequest;

use super::schemas::StepSchemas;
use super::table_rows::Conversion;
use super::{Claim, Runtime};
use crate::job::cache_directory;

/// The most records that a module is shown of each partition.
const LOOKBACK_MAX: u64 = 100_000;

/// One loaded transform.
enum Step {
    BuiltIn(Transform),
    Hosted(Session),
    /// `regex-filter` needs the host, and so a child process, only for values with a schema id.
    Regex(Transform, Session),
}

/// What happens to each record on its way.
#[derive(Default)]
pub(super) struct Chain {
    /// The transforms, each with its name.
    steps: Vec<(String, Step)>,
    /// All transforms as one chain, if one of them hides fields. It only conceals bad records.
    whole: Option<Session>,
    /// Only a sink without transforms has one.
    pub(super) conversion: Option<Conversion>,
}

/// The stored SmartModule that `uses` names: in full, without its version, or also without its
/// group.
async fn download(client: &Client, uses: &str) -> Result<Option<Vec<u8>>> {
    let stored = match client.send(&DescribeSmartModulesRequest::default()).await {
        Ok(response) => response.smart_modules,
        Err(ClientError::Unsupported { .. }) => Vec::new(),
        Err(error) => return Err(error.into()),
    };
    let candidates = [
        uses,
        uses.split('@').next().unwrap_or(uses),
        short_name(uses),
    ];
    let is_stored = |name: &&str| stored.iter().any(|module| module.name.as_str() == *name);
    let Some(name) = candidates.into_iter().find(is_stored) else {
        return Ok(None);
    };
    Ok(Some(client.download_smart_module(name).await?))
}

fn is_file(spec: &TransformSpec) -> bool {
    spec.uses.trim_end_matches(".gz").ends_with(".wasm")
}

fn item(index: u32, record: &Record) -> Item<'_> {
    Item {
        index,
        offset: record.offset.unwrap_or_default(),
        timestamp: Timestamp(record.timestamp.unwrap_or_else(clock::now_ms)),
        key: record.key.as_deref().map(Cow::Borrowed),
        value: record.value.as_deref().map(Cow::Borrowed),
        headers: None,
    }
}

fn item_with_headers<'a>(record: &'a Record, buffer: &'a mut Vec<u8>) -> Item<'a> {
    let headers = record.headers.iter();
    let headers = headers.map(|(name, value)| (&name[..], value.as_deref()));
    Item {
        headers: Some(Headers::encode(headers, buffer)),
        ..item(0, record)
    }
}

impl Step {
    fn new(
        spec: &TransformSpec,
        module: Option<Vec<u8>>,
        context: &Context,
        schemas: &Arc<dyn SchemaSource>,
    ) -> Result<Self, String> {
        let session = |step| {
            let mut session = Session::new(&Arc::new(host::Chain { steps: vec![step] }));
            session.set_schemas(Some(Arc::clone(schemas)));
            session
        };
        let parameters = spec.parameters(Some(&context.secrets))?;
        let step = if let Some(bytes) = module {
            // Each retry loads the chain again, so its machine code is kept if there is a place for
            // it.
            let cache = cache_directory().map(|directory| directory.join("smartmodules"));
            let engine = Engine::compiling(cache.as_deref(), Allocation::OnDemand)
                .or_else(|_| Engine::compiling(None, Allocation::OnDemand));
            let engine = engine.map_err(|cause| cause.to_string())?;
            let module = host::unpack(&bytes).and_then(|bytes| Module::compile(&engine, &bytes));
            host::Step::Module {
                name: short_name(&spec.uses).to_owned(),
                module: module.map_err(|cause| cause.to_string())?,
                parameters,
                look_back: spec.lookback.map(|lookback| host::LookBack {
                    last: lookback.last,
                    age: lookback.age(),
                }),
            }
        } else if let Some(transform) = Transform::new(&spec.uses, &parameters)?
            // A record can make jolt allocate an array of any length, so it needs the host's limits.
            && short_name(&spec.uses) != "jolt"
        {
            return Ok(match Native::new(&spec.uses, &parameters) {
                Ok(Some(native)) if native.name() == "regex-filter" => {
                    Self::Regex(transform, session(host::Step::Native(native)))
                }
                Ok(_) | Err(_) => Self::BuiltIn(transform),
            });
        } else {
            let native = Native::new(&spec.uses, &parameters).map_err(|cause| cause.to_string())?;
            let native = native.ok_or(
                "no built-in transform and no stored SmartModule has this name; `thalweg smartmodule create` uploads one",
            )?;
            native.check().map_err(|cause| cause.to_string())?;
            host::Step::Native(native)
        };
        Ok(Self::Hosted(session(step)))
    }

    /// The inner error is a bad record.
    fn apply(&mut self, record: &Record, out: &mut Vec<Record>) -> Result<Result<(), String>> {
        let transform = match self {
            Self::Hosted(session) => return run_hosted(session, record, out),
            Self::Regex(_, session) if may_have_schema(record) => {
                return run_hosted(session, record, out);
            }
            Self::BuiltIn(transform) | Self::Regex(transform, _) => transform,
        };
        match record.value.as_deref().map(|value| transform.apply(value)) {
            None => out.push(record.clone()),
            Some(Ok(values)) => out.extend(values.into_iter().map(|v| record.with_value(Some(v)))),
            Some(Err(cause)) => return Ok(Err(cause)),
        }
        Ok(Ok(()))
    }
}

fn may_have_schema(record: &Record) -> bool {
    record
        .value
        .as_ref()
        .is_some_and(|value| value.starts_with(&[0]))
        || record
            .headers
            .iter()
            .any(|(name, _)| name == Part::Value.header())
}

/// The inner error is a bad record.
fn run_hosted(
    session: &mut Session,
    record: &Record,
    out: &mut Vec<Record>,
) -> Result<Result<(), String>> {
    let mut buffer = Vec::new();
    let input = item_with_headers(record, &mut buffer);
    let done = session.run(vec![input], OnRefusal::LeaveOut);
    let mut done = done.map_err(|fault| fault.to_string())?;
    if let Some(refused) = done.refused.pop() {
        return Ok(Err(refused.text));
    }
    out.extend(done.items.into_iter().map(|item| Record {
        key: item.key.map(Cow::into_owned),
        ..record.with_value(item.value.map(Cow::into_owned))
    }));
    Ok(Ok(()))
}

/// The newest records of the connector's topic: before the offsets in `read`, or else before its
/// end.
async fn history(
    client: &Arc<Client>,
    topic: &str,
    lookback: Lookback,
    read: &Positions,
) -> Result<Vec<Record>> {
    let count = Some(lookback.last).filter(|last| *last > 0);
    let count = count.unwrap_or(LOOKBACK_MAX).min(LOOKBACK_MAX) as usize;
    let oldest = lookback
        .age()
        .map(|age| clock::now_ms() - age.as_millis() as i64);
    let open = async |start, positions: &Positions| {
        let options = ReaderOptions {
            partitions: Partitions::default(),
            start,
            fetch_bytes: 1 << 20,
        };
        TopicReader::open(client, topic, &options, positions, Default::default()).await
    };
    let mut all = Vec::new();
    for (partition, end) in open(Start::FromEnd(0), read).await?.starts {
        // Transaction markers take offsets too, so the range grows until it holds enough records.
        let (mut records, mut distance) = (VecDeque::new(), count as i64 * 2);
        loop {
            let mut reader = open(Start::FromBeginning(0), &Positions::new()).await?;
            let first = reader.starts[&partition];
            let mut offset = first.max(end - distance);
            reader.seek(partition, offset);
            while offset < end {
                for polled in reader.poll().await? {
                    offset = polled.next_offset;
                    records.extend(polled.records.into_iter().filter(|r| r.offset < Some(end)));
                    records.drain(..records.len().saturating_sub(count));
                }
            }
            if records.len() == count || end - distance <= first {
                break;
            }
            (records, distance) = (VecDeque::new(), distance * 4);
        }
        all.extend(
            records
                .into_iter()
                .filter(|record| record.timestamp >= oldest),
        );
    }
    Ok(all)
}

impl Chain {
    /// `read` are the offsets of a sink, and empty for a source.
    pub(super) async fn load(runtime: &Runtime<'_>, read: &Positions) -> Result<Self> {
        let (
            context,
            Claim {
                client, modules, ..
            },
        ) = (runtime.context, &runtime.claim);
        let registry = registry::of_process(&runtime.environment.cluster, None);
        let schemas: Arc<dyn SchemaSource> = Arc::new(StepSchemas::new(registry));
        let (mut steps, mut whole) = (Vec::new(), host::Chain::default());
        for spec in &runtime.file.transforms {
            let name = format!("transform {}", spec.uses);
            let module = if is_file(spec) {
                let bytes = flow_state::allowed_paths::read(context.directory.join(&spec.uses));
                Some(bytes.map_err(|cause| format!("{name}: {cause}"))?)
            } else {
                download(modules, &spec.uses).await?
            };
            let mut step = Step::new(spec, module, context, &schemas)
                .map_err(|cause| format!("{name}: {cause}"))?;
            if let (Step::Hosted(session), Some(lookback)) = (&mut step, spec.lookback) {
                let records = history(client, &context.topic, lookback, read).await?;
                let items: Vec<_> = (0..).zip(&records).map(|(at, r)| item(at, r)).collect();
                session
                    .look_back(&items)
                    .map_err(|fault| fault.to_string())?;
            }
            match &step {
                Step::Hosted(session) | Step::Regex(_, session) => {
                    whole.steps.extend_from_slice(&session.chain().steps);
                }
                // What such a step hides does not depend on its parameters.
                Step::BuiltIn(_) => {
                    let native = Native::new(&spec.uses, &host::Parameters::new());
                    whole
                        .steps
                        .extend(native.ok().flatten().map(host::Step::Native));
                }
            }
            steps.push((name, step));
        }

        let whole = whole.hides_fields().then(|| {
            for (_, step) in &mut steps {
                if let Step::Hosted(session) | Step::Regex(_, session) = step {
                    session.set_discreet();
                }
            }
            let mut session = Session::new(&Arc::new(whole));
            session.set_schemas(Some(Arc::clone(&schemas)));
            session
        });
        Ok(Self {
            steps,
            whole,
            conversion: None,
        })
    }

    /// Whether a transform masks or deletes fields.
    pub(super) fn hides_fields(&self) -> bool {
        self.whole.is_some()
    }
}

impl Transforms for Chain {
    fn conceal(&mut self, record: &mut Record) -> Result<()> {
        let Some(whole) = &mut self.whole else {
            return Ok(());
        };
        let mut buffer = Vec::new();
        let mut concealed = item_with_headers(record, &mut buffer);
        whole
            .conceal(&mut concealed)
            .map_err(|cause| format!("a transform {cause}"))?;
        let key = concealed.key.map(Cow::into_owned);
        let value = concealed.value.map(Cow::into_owned);
        (record.key, record.value) = (key, value);
        Ok(())
    }

    fn apply(
        &mut self,
        record: &Record,
        count: &mut CountStep<'_>,
    ) -> Result<Result<Vec<Record>, String>> {
        if let Some(conversion) = &mut self.conversion {
            return conversion.apply(record);
        }
        let mut records = Cow::Borrowed(std::slice::from_ref(record));
        for (index, (name, step)) in self.steps.iter_mut().enumerate() {
            let mut next = Vec::with_capacity(1);
            for record in records.iter() {
                let (started, before) = (clock::now(), next.len());
                let applied = step.apply(record, &mut next)?;
                let outputs = applied.is_ok().then(|| next.len() - before);
                count(index, outputs, started.elapsed());
                if let Err(mut cause) = applied {
                    if self.whole.is_some() && matches!(step, Step::BuiltIn(_)) {
                        "it rejected the record".clone_into(&mut cause);
                    }
                    return Ok(Err(format!("{name}: {cause}")));
                }
            }
            records = next.into();
        }
        Ok(Ok(records.into_owned()))
    }
}
