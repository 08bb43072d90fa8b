//! Finds the types of each call while a script is planned.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use flow_model::DataType;
use flow_sql::{BoundFunction, FlinkCall, FunctionType};
use flow_udf::Policy;
use flow_udf::flink::{Failure, Output, Platform, Process, Question, Signature, Types};
use sha2::{Digest, Sha256};

use super::{FlinkFunctions, PinnedFunctions, Site, files};

/// The permission to load a script's functions while it is planned, which runs their code.
#[derive(Clone)]
pub struct Inspection {
    /// The programs, variables and limits for that.
    pub policy: Policy,
    /// Takes what they print.
    pub output: Output,
    /// Whether the plan is only checked, so that a function may be absent.
    pub allows_missing: bool,
}

/// Resolves the types of calls to Java and PyFlink functions.
#[derive(Default)]
pub(crate) struct Binder {
    inspection: Option<Inspection>,
    processes: BTreeMap<Platform, Result<Process, Failure>>,
    pub(crate) functions: FlinkFunctions,
}

impl Binder {
    pub(crate) fn new(pinned: PinnedFunctions, inspection: Option<Inspection>) -> Self {
        let functions = FlinkFunctions {
            pinned,
            ..FlinkFunctions::default()
        };
        Self {
            inspection,
            processes: BTreeMap::new(),
            functions,
        }
    }

    /// Asks the process of a call's function. Returns `None` if the function is missing and may be.
    fn inspect<T>(
        &mut self,
        call: &FlinkCall<'_>,
        ask: impl FnOnce(&mut Process, &[&str]) -> Result<T, Failure>,
    ) -> Result<Option<T>, String> {
        let Some(inspection) = &self.inspection else {
            return Err(
                "its code cannot be loaded here; use `thalweg-flow run` or `deploy`".to_owned(),
            );
        };
        let (platform, paths, output) = (platform(call), paths(call), &inspection.output);
        let start = || {
            Process::start(
                platform,
                &inspection.policy,
                call.settings,
                Arc::clone(output),
            )
        };
        let answer = match self.processes.entry(platform).or_insert_with(start) {
            Ok(process) => files::with_present(&paths, |files| ask(process, files)),
            Err(failure) => Err(failure.clone()),
        };
        match answer {
            Ok(answer) => {
                files::pin(&paths, &mut self.functions.pinned.files).map(|()| Some(answer))
            }
            Err(Failure::Missing(cause)) if inspection.allows_missing => {
                (self.functions.unverified).insert(call.function.name.clone(), cause);
                Ok(None)
            }
            Err(failure) => Err(failure.into()),
        }
    }

    /// See [`flow_sql::Functions::is_aggregate`].
    pub(crate) fn is_aggregate(&mut self, call: &FlinkCall<'_>) -> Result<Option<bool>, String> {
        let class = &call.function.identifier;
        let is_pinned = self.functions.pinned.aggregates.contains(class);
        if is_pinned || call.function.is_python || self.inspection.is_none() {
            return Ok(Some(is_pinned));
        }
        let question = Question::new(class, 0);
        let answer = self.inspect(call, |process, files| {
            process.is_aggregate(&question, files, call.settings)
        })?;
        if answer == Some(true) {
            self.functions.pinned.aggregates.insert(class.clone());
        }
        Ok(answer)
    }

    pub(crate) fn bind(&mut self, call: &FlinkCall<'_>) -> Result<Option<BoundFunction>, String> {
        let (name, platform) = (call.function.name.clone(), platform(call));
        let mut question = Question::new(&call.function.identifier, call.arguments.len());
        for it in &call.arguments {
            question.argument(&it.sql_type, &it.data_type, it.literal.as_ref());
        }

        let key = format!("{platform:?} {:x}", Sha256::digest(question.as_bytes()));
        if !self.functions.pinned.signatures.contains_key(&key) {
            let described = self.inspect(call, |process, files| {
                process.describe(&question, files, call.settings)
            })?;
            let (Some((signature, aggregation)), pinned) = (described, &mut self.functions.pinned)
            else {
                return Ok(None);
            };
            pinned.signatures.insert(key.clone(), signature);
            (pinned.aggregations).extend(aggregation.map(|it| (key.clone(), it)));
        }
        let signature = self.functions.pinned.signatures[&key].clone();
        let aggregation = self.functions.pinned.aggregations.get(&key).cloned();

        let (parameters, result) = (parameters(&signature, call)?, result(&signature)?);
        let shared = self.functions.sites.entry(key).or_default();
        let site = shared.upgrade().unwrap_or_else(|| {
            let types = Types {
                parameters: parameters.iter().map(|it| it.data_type.clone()).collect(),
                result: result.clone(),
            };
            Arc::new(Site {
                name,
                platform,
                question,
                files: paths(call),
                signature,
                aggregation,
                types,
                instance: Mutex::default(),
            })
        });
        *shared = Arc::downgrade(&site);
        Ok(Some(BoundFunction {
            parameters,
            result,
            is_table: site.signature.is_table,
            body: site,
        }))
    }
}

fn platform(call: &FlinkCall<'_>) -> Platform {
    if call.function.is_python {
        Platform::Python
    } else {
        Platform::Java
    }
}

fn paths(call: &FlinkCall<'_>) -> Vec<String> {
    call.files.iter().copied().map(files::path).collect()
}

fn parameters(signature: &Signature, call: &FlinkCall<'_>) -> Result<Vec<FunctionType>, String> {
    if signature.parameters.is_empty() {
        let types = call.arguments.iter().map(|it| it.data_type.clone());
        return Ok(types
            .map(|data_type| FunctionType {
                data_type,
                length: None,
            })
            .collect());
    }
    signature
        .parameters
        .iter()
        .map(|text| FunctionType::parse(text))
        .collect()
}

fn result(signature: &Signature) -> Result<DataType, String> {
    let one = FunctionType::parse(&signature.result)?.data_type;
    Ok(if signature.is_table {
        DataType::array(one)
    } else {
        one
    })
}
