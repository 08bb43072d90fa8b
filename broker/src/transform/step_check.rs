//! Checks built-in steps when a topic is configured: their programs, such as a `jq` filter, and
//! whether their fields and their results fit the topic's schema. The controller cannot do it,
//! because it must not wait for a process or for the registry.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_client::transforms::CHAIN_CONFIGS;
use thalweg_metadata::config::ConfigResource;
use thalweg_metadata::controller::Refusal;
use thalweg_metadata::transforms::{StepSpec, parse_transforms};
use thalweg_model::ErrorCode;
use thalweg_smartmodule_host::limits::PARAMETER_BYTES_MAX;
use thalweg_smartmodule_host::native::Native;
use thalweg_smartmodule_host::schemas::SchemaSource;
use thalweg_smartmodule_host::{Kind, Parameters};
use tokio::time::{sleep, timeout};

use super::Transforms;
use super::library::COMPILING;
use super::schemas::{TopicSchemas, Unavailable};
use crate::peers::subjects;

/// After this, a step is accepted without a trial. It is still checked with each record.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause while the registry is unavailable.
const TRIAL_BACKOFF: Duration = Duration::from_millis(100);

impl Transforms {
    /// Refuses a topic's configs if such a step cannot work. The controller checks all else.
    pub(crate) async fn check_steps(
        &self,
        topic: &str,
        configs: Vec<(&str, &str)>,
    ) -> Result<(), Refusal> {
        let image = self.cluster.image();
        let current = image.configs(&ConfigResource::Topic(topic.into()));
        let source = configs
            .iter()
            .find(|(key, name)| *key == "view.source" && !name.is_empty());
        let source = source.map_or(topic, |(_, name)| name.trim());
        for &(key, text) in &configs {
            // A chain that is set already must not prevent a change of other configs.
            let is_new = current.get(key).is_none_or(|old| **old != *text);
            if !CHAIN_CONFIGS.contains(&key) || !is_new || text.len() > PARAMETER_BYTES_MAX {
                continue;
            }
            let refuse =
                |reason: String| Refusal::new(ErrorCode::InvalidConfig, format!("{key}: {reason}"));
            // The format of a module's output is not known.
            let mut follows_module = false;
            for spec in parse_transforms(text).unwrap_or_default() {
                let native = Native::new(&spec.uses, &spec.with).ok().flatten();
                let Some(native) = native.filter(|_| image.smart_module(&spec.uses).is_none())
                else {
                    follows_module = true;
                    continue;
                };
                self.check_program(native.clone()).await.map_err(refuse)?;
                if !follows_module
                    && native.reads_schemas()
                    && let Some(reason) = self.misfit(source, &native, &spec).await
                {
                    return Err(refuse(reason));
                }
            }
        }
        Ok(())
    }

    async fn check_program(&self, step: Native) -> Result<(), String> {
        if !step.is_isolated() {
            return Ok(());
        }
        let checked = self.threads.run(COMPILING, 0, move || step.check()).await;
        checked.unwrap_or(Ok(())).map_err(|error| error.to_string())
    }

    /// Why a step does not fit the topic's schema. A dedicated controller has no registry, and asks a
    /// broker.
    async fn misfit(&self, topic: &str, step: &Native, spec: &StepSpec) -> Option<String> {
        if self.registry.get().is_some() {
            return self.try_step(topic, step).await;
        }
        let image = self.cluster.image();
        let mut brokers = image.brokers().map(|broker| broker.id);
        let broker =
            brokers.find(|&id| id != self.cluster.node_id() && self.cluster.is_live(id))?;
        let request = serde_json::to_vec(&(topic, &spec.uses, &spec.with)).ok()?;
        let response =
            self.peers
                .request(broker, subjects::STEP_TRIAL, request.into(), TRIAL_TIMEOUT);
        let reason = String::from_utf8(response.await.ok()?.into()).ok();
        reason.filter(|it| !it.is_empty())
    }

    /// Waits for the registry, and returns why a step does not fit the topic's latest schema.
    async fn try_step(&self, topic: &str, step: &Native) -> Option<String> {
        let attempts = async {
            loop {
                let (schemas, step) = (self.topic_schemas(topic)?, step.clone());
                let trial = self
                    .threads
                    .run(COMPILING, 0, move || trial(&step, schemas));
                match trial.await? {
                    Ok(misfit) => return misfit,
                    Err(Unavailable) => sleep(TRIAL_BACKOFF).await,
                }
            }
        };
        timeout(TRIAL_TIMEOUT, attempts).await.ok()?
    }
}

/// Looks for a step's fields in the latest schema, and tries it on made-up records. It blocks.
fn trial(step: &Native, schemas: Arc<dyn TopicSchemas>) -> Result<Option<String>, Unavailable> {
    let Some(latest) = schemas.latest(step.reads_key())? else {
        return Ok(None);
    };
    let name = step.name();
    if let Err(reason) = step.check_schema(&*latest.schema) {
        return Ok(Some(format!(
            "{name} does not fit the topic's latest schema: {reason}"
        )));
    }
    if step.kind() == Kind::Filter {
        return Ok(None);
    }
    let source: Arc<dyn SchemaSource> = schemas;
    Ok(step.misfit(&latest.samples, &source).map(|reason| {
        format!(
            "{name} would make the topic's records unreadable. On a made-up record: {reason}. \
             Keep every field and its type, as jq(filter: '.FIELD = 0') does for a number, \
             or reshape the records with SQL"
        )
    }))
}

/// Tries steps for a dedicated controller.
pub(super) fn listen(transforms: &Rc<Transforms>) {
    let weak = Rc::downgrade(transforms);
    transforms
        .peers
        .on_request(subjects::STEP_TRIAL, move |caller, request| {
            let transforms = weak.upgrade().filter(|_| caller.is_member);
            let misfit = async move {
                let (topic, name, parameters): (String, String, Parameters) =
                    serde_json::from_slice(&request).ok()?;
                let step = Native::new(&name, &parameters).ok()??;
                transforms?.try_step(&topic, &step).await
            };
            async { Bytes::from(misfit.await.unwrap_or_default()) }
        });
}
