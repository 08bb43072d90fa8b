//! The functions that a SQL script declares with `CREATE FUNCTION`. Each is a program of one step.

use std::cell::RefCell;
use std::sync::{Arc, Mutex};

use flow_format::{Decoder, Encoder, Format};
use flow_model::{Field, Need, Options, Value};
use flow_sql::{BoundFunction, FlinkCall, FunctionBody, FunctionDefinition};
use flow_udf::{Call, Guest, Host, Kind, Language, Operation, Policy, Program, Record, lock};

use crate::cargo::Crate;
use crate::flink_functions::{Binder, FlinkFunctions, Inspection, PinnedFunctions};
use crate::source::{Source, result_of};
use crate::{Runtime, Toolchain, check_syntax, describe};

/// Serves the calls of a function's guest, and receives its result.
struct FunctionHost {
    name: String,
    runtime: Runtime,
    result: Vec<u8>,
}

impl Host for FunctionHost {
    fn call(&mut self, call: &Call<'_>, reply: &mut Vec<u8>) -> Result<(), String> {
        match call.operation {
            Operation::Emit => call.second.clone_into(&mut self.result),
            Operation::Http => self.runtime.http.send(call.first, call.second, reply)?,
            Operation::Log => (self.runtime.log)(&self.name, &String::from_utf8_lossy(call.first)),
            _ => return Err("a SQL function has no state".to_owned()),
        }
        Ok(())
    }
}

type Instance = (Box<dyn Guest>, Arc<Mutex<FunctionHost>>);

/// A declared function, with its running instance.
struct Function {
    name: String,
    /// Identifies its source code.
    digest: u64,
    language: Language,
    program: Program,
    arity: usize,
    /// Whether it is in Rust and returns a `Result`.
    is_fallible: bool,
    arguments: Encoder,
    result: Decoder,
    /// The running instance; `None` until the job starts, and after a fault.
    instance: Mutex<Option<Instance>>,
}

impl Function {
    fn owner(&self) -> String {
        format!("function {}", self.name)
    }

    fn call(&self, arguments: &[Value]) -> Result<Value, String> {
        let (mut json, mut rows) = (Vec::with_capacity(256), Vec::with_capacity(1));
        let encoded = self
            .arguments
            .encode(flow_model::Kind::Insert, arguments, &mut json);
        encoded.map_err(|cause| format!("{}: {cause}", self.owner()))?;
        let mut slot = lock(&self.instance);
        let (mut guest, host) = slot
            .take()
            .ok_or_else(|| format!("{} has failed", self.owner()))?;
        let record = Record {
            key: None,
            value: &json,
            timestamp: 0,
        };
        guest
            .run(0, &[record])
            .map_err(|fault| describe(&fault, &self.program, &self.owner()))?;
        json.clear();
        json.append(&mut lock(&host).result);
        *slot = Some((guest, host));
        self.result
            .decode(Some(&json), &mut rows)
            .map_err(|cause| {
                describe(
                    &flow_udf::Fault {
                        step: Some(0),
                        ..cause.to_string().into()
                    },
                    &self.program,
                    &self.owner(),
                )
            })?;
        Ok(rows
            .pop()
            .and_then(|mut row| row.values.pop())
            .unwrap_or_default())
    }
}

/// The functions of one script.
#[derive(Clone, Default)]
pub struct Functions(Vec<Arc<Function>>);

/// Collects the functions that the planner meets.
pub struct Declarations<'a> {
    file: &'a str,
    text: &'a str,
    functions: RefCell<Functions>,
    binder: RefCell<Binder>,
}

impl<'a> Declarations<'a> {
    /// Starts to collect the functions of the script with this name and text.
    pub fn new(file: &'a str, text: &'a str) -> Self {
        Self {
            file,
            text,
            functions: RefCell::default(),
            binder: RefCell::default(),
        }
    }

    /// Lets the script call the Java and PyFlink functions that are pinned or can be inspected.
    #[must_use]
    pub fn with_flink_functions(
        self,
        pinned: PinnedFunctions,
        inspection: Option<Inspection>,
    ) -> Self {
        self.binder.replace(Binder::new(pinned, inspection));
        self
    }

    /// Returns the Java and PyFlink functions that the script has called.
    pub fn flink_functions(&self) -> FlinkFunctions {
        self.binder.borrow().functions.clone()
    }

    /// All that were declared with their code.
    pub fn finish(self) -> Functions {
        self.functions.into_inner()
    }
}

impl flow_sql::Functions for Declarations<'_> {
    fn bind(&self, call: &FlinkCall<'_>) -> Result<Option<BoundFunction>, String> {
        self.binder.borrow_mut().bind(call)
    }

    fn is_aggregate(&self, call: &FlinkCall<'_>) -> Result<Option<bool>, String> {
        self.binder.borrow_mut().is_aggregate(call)
    }

    fn define(&self, definition: &FunctionDefinition) -> Result<FunctionBody, String> {
        let language = serde_json::from_value(definition.language.to_lowercase().into())
            .map_err(|_| "the LANGUAGE must be RUST, JAVASCRIPT or PYTHON")?;
        let source = Source::embedded(
            self.file,
            self.text,
            (definition.line, &definition.code),
            language,
        );
        let (step, declared) = source
            .step(Kind::Call, None)
            .map_err(|error| format!("line {}: {}", error.line, error.message))?;
        let arity = definition.parameters.len();
        if declared
            .as_ref()
            .is_some_and(|declared| declared.inputs.len() != arity)
        {
            return Err(format!(
                "line {}: `{}` must take {arity} arguments",
                step.line, step.name
            ));
        }
        let format = |fields| Format::new("json", "", &Options::default(), fields);
        let parameters = definition.parameters.iter().enumerate();
        let parameters = parameters.map(|(index, it)| Field::new(index.to_string(), it.clone()));
        let function = Arc::new(Function {
            name: definition.name.clone(),
            digest: flow_plan::digest(&definition.code),
            language,
            program: Program {
                steps: vec![step],
                sources: vec![Vec::new()],
                main: vec![0],
                sinks: vec![Vec::new()],
                ..Program::default()
            },
            arity,
            is_fallible: declared.as_ref().and_then(result_of).is_some(),
            arguments: format(parameters.collect())?.encoder(),
            result: format(vec![Field::new("result", definition.result.clone())])?
                .decoder(vec![Need::All]),
            instance: Mutex::default(),
        });
        self.functions.borrow_mut().0.push(Arc::clone(&function));
        Ok(Arc::new(move |arguments| function.call(arguments)))
    }
}

impl Functions {
    /// Whether the script declares none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the name of each function, with a digest of its source code.
    pub fn digests(&self) -> impl Iterator<Item = (String, u64)> {
        self.0.iter().map(|it| (it.name.clone(), it.digest))
    }

    /// Checks the syntax of those in JavaScript and Python.
    pub fn check_syntax(&self, policy: &Policy) -> Result<(), String> {
        self.0
            .iter()
            .try_for_each(|it| check_syntax(it.language, &it.program, &it.owner(), policy))
    }

    /// Compiles those in Rust, if there are any.
    pub fn build(
        &self,
        job: &str,
        toolchain: &mut Toolchain<'_>,
    ) -> Result<Option<Vec<u8>>, String> {
        let mut generated = Crate::default();
        for (index, function) in self
            .0
            .iter()
            .enumerate()
            .filter(|(_, it)| it.language == Language::Rust)
        {
            let step = &function.program.steps[0];
            let arguments = "match ::sdfg::driver::next_argument(&mut __rest)? { Some(it) => it, None => return ::sdfg::driver::emit_result(&()) }, "
                .repeat(function.arity);
            let (name, check) = (&step.name, if function.is_fallible { "?" } else { "" });
            let call = format!(
                "pub(super) fn __call(mut __rest: &str) -> ::sdfg::Result<()> {{ ::sdfg::driver::emit_result(&{name}({arguments}){check}) }}"
            );
            let entry = "step_0::__call(::std::str::from_utf8(record.value)?)";
            generated.add_service(index, String::new(), &[(step, call)], &[entry.to_owned()]);
        }
        generated.build(job, toolchain)
    }

    /// Gives each a new instance.
    pub fn start(&self, runtime: &Runtime) -> Result<(), String> {
        for (index, function) in self.0.iter().enumerate() {
            let host = Arc::new(Mutex::new(FunctionHost {
                name: function.name.clone(),
                runtime: runtime.clone(),
                result: Vec::new(),
            }));
            let guest = runtime.guest(function.language, (index, &function.program), host.clone());
            let guest =
                guest.map_err(|fault| describe(&fault, &function.program, &function.owner()))?;
            *lock(&function.instance) = Some((guest, host));
        }
        Ok(())
    }
}
