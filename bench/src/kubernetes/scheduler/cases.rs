//! The reader of upstream's `scheduler_perf` cases: `performance-config.yaml` and the templates that it names.
//!
//! # Invariants
//! - An op code or a field that the benchmark does not carry out is an error that names it.
//! - Only the chosen case is examined, so that a file may hold others that cannot be run.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::template::{self, Place};

/// Labels, or a selector of them.
pub(super) type Labels = BTreeMap<String, String>;

/// A file of upstream that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{path}: {reason}")]
pub struct CaseError {
    pub(super) path: PathBuf,
    pub(super) reason: String,
}

/// A sequence of operations, and the sizes at which it can run.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Case {
    #[serde(skip)]
    path: PathBuf,
    name: String,
    pub(super) default_pod_template_path: Option<String>,
    /// Both schedulers run with their default features.
    #[serde(rename = "featureGates")]
    _feature_gates: Option<IgnoredAny>,
    pub(super) workload_template: Vec<Op>,
    workloads: Vec<Workload>,
}

/// One size of a case.
#[derive(Deserialize)]
struct Workload {
    name: String,
    #[serde(default)]
    labels: Vec<String>,
    params: Params,
}

/// The numbers that the operations of a case refer to as `$name`.
pub(super) type Params = BTreeMap<String, usize>;

/// One operation.
#[derive(Deserialize)]
#[serde(tag = "opcode", rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub(super) enum Op {
    CreateNodes(CreateNodes),
    CreateNamespaces {
        prefix: String,
        count: Option<usize>,
        count_param: Option<String>,
        namespace_template_path: Option<String>,
    },
    CreatePods(CreatePods),
    CreatePodSets {
        count: Option<usize>,
        count_param: Option<String>,
        namespace_prefix: String,
        create_pods_op: Box<Op>,
    },
    CreateAny {
        count: Option<usize>,
        count_param: Option<String>,
        namespace: Option<String>,
        template_path: String,
    },
    UpdateAny(UpdateAny),
    DeletePods {
        namespace: String,
        #[serde(default)]
        label_selector: Labels,
        #[serde(default)]
        delete_pods_per_second: u32,
        #[serde(default)]
        skip_wait_to_completion: bool,
    },
    Churn(Churn),
    Barrier {
        #[serde(default)]
        namespaces: Vec<String>,
        #[serde(default)]
        label_selector: Labels,
        #[serde(default)]
        stage_requirement: Stage,
    },
    StartCollectingMetrics {
        #[serde(rename = "name")]
        _name: Option<IgnoredAny>,
        namespaces: Vec<String>,
        #[serde(default)]
        label_selector: Labels,
    },
    StopCollectingMetrics {},
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct CreateNodes {
    pub(super) count: Option<usize>,
    pub(super) count_param: Option<String>,
    pub(super) node_template_path: Option<String>,
    pub(super) label_node_prepare_strategy: Option<LabelStrategy>,
    pub(super) node_allocatable_strategy: Option<AllocatableStrategy>,
}

/// One label whose values go round the nodes.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct LabelStrategy {
    pub(super) label_key: String,
    pub(super) label_values: Vec<String>,
}

/// Limits on attached volumes.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct AllocatableStrategy {
    /// Without effect upstream too: it is a patch of the status that is not sent to that subresource.
    #[serde(rename = "nodeAllocatable")]
    _node_allocatable: Option<IgnoredAny>,
    pub(super) csi_node_allocatable: BTreeMap<String, Value>,
    #[serde(default)]
    pub(super) migrated_plugins: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct CreatePods {
    pub(super) count: Option<usize>,
    pub(super) count_param: Option<String>,
    pub(super) namespace: Option<String>,
    pub(super) pod_template_path: Option<String>,
    pub(super) persistent_volume_template_path: Option<String>,
    pub(super) persistent_volume_claim_template_path: Option<String>,
    #[serde(default)]
    pub(super) collect_metrics: bool,
    #[serde(default)]
    pub(super) skip_wait_to_completion: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct UpdateAny {
    pub(super) count: Option<usize>,
    pub(super) count_param: Option<String>,
    pub(super) namespace: Option<String>,
    pub(super) template_path: String,
    #[serde(default)]
    pub(super) update_per_second: u32,
    #[serde(default)]
    pub(super) subresources: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Churn {
    pub(super) mode: ChurnMode,
    #[serde(default)]
    pub(super) number: usize,
    pub(super) interval_milliseconds: Option<u64>,
    pub(super) namespace: Option<String>,
    pub(super) template_paths: Vec<String>,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub(super) enum ChurnMode {
    /// Objects are added: `number` of each, or without end for 0.
    Create,
    /// `number` objects of each are added, then deleted, and so on.
    Recreate,
}

/// The state of pods that a barrier waits for.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
pub(super) enum Stage {
    /// Bound to a node.
    #[default]
    Scheduled,
    /// Bound, or with a `PodScheduled` condition.
    Attempted,
}

/// A file that objects are made from.
pub(super) struct Template {
    path: PathBuf,
    text: String,
    /// The object, if the text has no actions: parsing YAML for each of thousands of pods takes seconds.
    constant: Option<Value>,
}

impl Case {
    /// The case of this name in the `performance-config.yaml` of a folder.
    pub(super) fn read(folder: &Path, name: &str) -> Result<Case, CaseError> {
        let path = folder.join("performance-config.yaml");
        let failed = |reason| CaseError { path: path.clone(), reason };
        let cases = parse(&read(&path)?).map_err(failed)?;
        let case = cases.as_array().into_iter().flatten().find(|case| case["name"] == name);
        let case = case.ok_or_else(|| failed(format!("there is no case {name}")))?;
        let case = Case::deserialize(case).map_err(|error| failed(format!("case {name}: {error}")))?;
        Ok(Case { path, ..case })
    }

    /// An error in this case.
    pub(super) fn error(&self, reason: &str) -> CaseError {
        CaseError { path: self.path.clone(), reason: format!("case {}: {reason}", self.name) }
    }

    /// The parameters of the workload of this name; without a name, of the first that upstream runs as a test.
    pub(super) fn params(&self, name: Option<&str>) -> Result<Params, CaseError> {
        const TEST: &str = "integration-test";
        let is_meant = |workload: &&Workload| match name {
            Some(name) => workload.name == name,
            None => workload.labels.iter().any(|label| label == TEST),
        };
        let workload = self.workloads.iter().find(is_meant);
        let missing = || self.error(&format!("there is no workload {}", name.unwrap_or(TEST)));
        Ok(workload.ok_or_else(missing)?.params.clone())
    }

    /// The template at a path that the case names.
    pub(super) fn template(&self, path: &str) -> Result<Template, CaseError> {
        let path = self.path.with_file_name(path);
        let text = read(&path)?;
        let mut template = Template { path, text, constant: None };
        if !template.text.contains("{{") {
            template.constant = Some(template.object(Place { index: 0, count: 1 })?);
        }
        Ok(template)
    }
}

impl Template {
    /// A template that always gives this object.
    pub(super) fn of(object: Value) -> Template {
        Template { path: PathBuf::new(), text: String::new(), constant: Some(object) }
    }

    /// One object.
    pub(super) fn object(&self, place: Place) -> Result<Value, CaseError> {
        if let Some(object) = &self.constant {
            return Ok(object.clone());
        }
        let failed = |reason| CaseError { path: self.path.clone(), reason };
        let object = template::render(&self.text, place).and_then(|text| parse(&text)).map_err(failed)?;
        match object["kind"].is_string() {
            true => Ok(object),
            false => Err(failed("it is not an object with a kind".to_owned())),
        }
    }
}

fn read(path: &Path) -> Result<String, CaseError> {
    std::fs::read_to_string(path)
        .map_err(|error| CaseError { path: path.to_owned(), reason: error.to_string() })
}

fn parse(yaml: &str) -> Result<Value, String> {
    let converted = keelson_schema::yaml::file_to_json(yaml.as_bytes())?;
    serde_json::from_slice(converted.json.as_ref()).map_err(|error| error.to_string())
}
