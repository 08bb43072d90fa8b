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

    fn inspect(
        &mut self,
        call: &FlinkCall<'_>,
        platform: Platform,
        question: &Question,
        paths: &[String],
    ) -> Result<Signature, Failure> {
        let Some(Inspection { policy, output, .. }) = &self.inspection else {
            return Err(Failure::Other(
                "its code cannot be loaded here; use `thalweg-flow run` or `deploy`".to_owned(),
            ));
        };
        let start = || Process::start(platform, policy, call.settings, Arc::clone(output));
        let process = self.processes.entry(platform).or_insert_with(start);
        let process = process.as_mut().map_err(|failure| failure.clone())?;
        let signature = files::describe(process, question, paths, call.settings)?;
        files::pin(paths, &mut self.functions.pinned.files).map_err(Failure::Other)?;
        Ok(signature)
    }

    pub(crate) fn bind(&mut self, call: &FlinkCall<'_>) -> Result<Option<BoundFunction>, String> {
        let name = call.function.name.clone();
        let platform = if call.function.is_python {
            Platform::Python
        } else {
            Platform::Java
        };
        let paths = Vec::from_iter(call.files.iter().copied().map(files::path));
        let mut question = Question::new(&call.function.identifier, call.arguments.len());
        for it in &call.arguments {
            question.argument(&it.sql_type, &it.data_type, it.literal.as_ref());
        }

        let key = format!("{platform:?} {:x}", Sha256::digest(question.as_bytes()));
        let pinned = self.functions.pinned.signatures.get(&key).cloned();
        let signature =
            match pinned.map_or_else(|| self.inspect(call, platform, &question, &paths), Ok) {
                Err(Failure::Missing(cause))
                    if self.inspection.as_ref().is_some_and(|it| it.allows_missing) =>
                {
                    self.functions.unverified.insert(name, cause);
                    return Ok(None);
                }
                described => described?,
            };
        self.functions
            .pinned
            .signatures
            .insert(key.clone(), signature.clone());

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
                files: paths,
                signature,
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
