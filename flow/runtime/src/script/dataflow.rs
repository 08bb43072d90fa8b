//! Plans a dataflow with its packages, and compiles the user's Rust.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use flow_dataflow::{Dataflow, Files, Toolchain};
use flow_state::Result;

use super::{PlanError, Script};
use crate::job::{Bundle, Job, cache_directory};

/// Top-level keys that tell a dataflow or a package from SQL and from a connector.
const KEYS: [&str; 4] = ["services", "topics", "types", "functions"];

/// The files of a bundle. With a directory, missing ones are added from it.
struct Bundled<'a>(&'a mut Bundle, Option<&'a Path>);

impl Files for Bundled<'_> {
    fn read(&mut self, path: &Path) -> Result<Vec<u8>, String> {
        let read = || {
            let path = self.1.ok_or("it was not deployed")?.join(path);
            let bytes = std::fs::read(path).map_err(|cause| cause.to_string())?;
            flow_yaml::decode("", &bytes).map_err(|it| format!("line {}: {}", it.line, it.message))
        };
        let text = self.0.files.entry(path.to_owned()).or_insert_with(read);
        text.clone().map(String::into_bytes)
    }
}

impl Script {
    /// Whether it is a `dataflow.yaml`.
    pub fn is_dataflow(&self) -> bool {
        let keys = self.text.lines().filter_map(|line| line.split_once(':'));
        let has = |names: &[&str]| keys.clone().any(|(key, _)| names.contains(&key.trim_end()));
        has(&KEYS) && (has(&["apiVersion"]) || self.file.ends_with(".yaml"))
    }

    fn directory(&self) -> &Path {
        Path::new(&self.file).parent().unwrap_or(Path::new(""))
    }

    fn parse_dataflow(&self, files: &mut Bundled<'_>) -> Result<Dataflow, PlanError> {
        let text = self.text.replace("\r\n", "\n");
        Dataflow::parse(&self.file, &text, files).map_err(|errors| PlanError::of_file(&errors))
    }

    /// Reads the packages that a dataflow imports. Planning reports what is wrong with them.
    pub(super) fn with_packages(mut self) -> Self {
        if self.is_dataflow() {
            let mut bundle = Bundle::default();
            let _ = self.parse_dataflow(&mut Bundled(&mut bundle, Some(self.directory())));
            self.bundle = bundle;
        }
        self
    }

    /// The script's file and those of its packages.
    pub fn paths(&self) -> Vec<PathBuf> {
        let packages = self
            .bundle
            .files
            .keys()
            .map(|path| self.directory().join(path));
        packages.chain([self.file.clone().into()]).collect()
    }

    pub(super) fn plan_dataflow(&self, name: Option<&str>) -> Result<Job, PlanError> {
        let dataflow = self.parse_dataflow(&mut Bundled(&mut self.bundle.clone(), None))?;
        let name = name.map_or_else(|| crate::job::legal_name(&dataflow.name), str::to_owned);
        let plan = dataflow.plan(&flow_state::names::state_prefix(&name));
        let mut job = self.job(plan, Some(&name))?;
        job.operators.dataflow = Some(Arc::new(dataflow));
        Ok(job)
    }

    /// Compiles the Rust of a job that was planned from this script, and adds the module and the
    /// types of its Java and PyFlink functions to both.
    pub fn compile(&mut self, job: &mut Job) -> Result<()> {
        let cache = cache_directory().unwrap_or_else(|| "thalweg-flow-cache".into());
        let toolchain = &mut Toolchain {
            cache: &cache,
            directory: self.directory(),
            messages: &mut std::io::stderr(),
        };
        let module = match &job.operators.dataflow {
            Some(dataflow) => dataflow.build(&job.name, toolchain),
            None => job.operators.functions.build(&job.name, toolchain),
        };
        if let Some(module) = module.map_err(|cause| format!("{}: {cause}", self.file))? {
            let packed = zstd::encode_all(&module[..], 3);
            let packed = packed.map_err(|cause| format!("cannot compress the module: {cause}"))?;
            self.bundle.module = Some(BASE64_STANDARD.encode(packed));
        }
        self.bundle.functions = job.operators.flink_functions.pinned.clone();
        job.operators.bundle = self.bundle.clone();
        Ok(())
    }
}
