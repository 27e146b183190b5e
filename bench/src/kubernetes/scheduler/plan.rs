//! A case at one size as a list of steps, with every request encoded.
//!
//! # Invariants
//! - Both schedulers get the same plan: the same objects under the same names.
//! - A plan has exactly one measured span.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use serde_json::Value;

use super::cases::{
    Case, CaseError, Churn, ChurnMode, CreateNodes, CreatePods, Labels, Op, Params, Stage, Template,
    UpdateAny,
};
use super::objects::{self, CSI_NODES, NAMESPACES, NODES, Write};
use super::template::Place;

/// Everything that a run does.
#[derive(Default)]
pub(super) struct Plan {
    pub(super) steps: Vec<Step>,
    /// The pods that the steps create, except those of churn.
    pub(super) pods: Vec<Pod>,
    /// The positions in `pods` of those whose scheduling is measured.
    pub(super) measured: Vec<usize>,
    /// The number of nodes that the steps create, except those of churn.
    pub(super) nodes: usize,
}

/// A pod that a step creates.
pub(super) struct Pod {
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) labels: Labels,
}

/// The requests for one object, which are sent in order.
#[derive(Clone)]
pub(super) struct Job {
    pub(super) writes: Vec<Write>,
    /// The position in [`Plan::pods`] of the pod that the last request creates.
    pub(super) pod: Option<usize>,
}

/// One step.
pub(super) enum Step {
    /// Jobs side by side, as fast as the server takes them.
    Rapid(Vec<Job>),
    /// One job after the other, at most one in each interval.
    Paced {
        jobs: Vec<Job>,
        interval: Duration,
        /// The next step begins at once.
        in_background: bool,
    },
    /// Objects that come and go until the run ends.
    Churn(Churning),
    /// A wait for the pods at these positions.
    Wait(Vec<usize>, Stage),
    /// The beginning of the measured span.
    Start,
    /// Its end.
    Stop,
}

/// Churn with its objects.
#[derive(Clone)]
pub(super) struct Churning {
    pub(super) op: usize,
    pub(super) mode: ChurnMode,
    pub(super) number: usize,
    pub(super) interval: Duration,
    /// Collections, each with the object that is created in it.
    pub(super) objects: Vec<(String, Value)>,
}

impl Plan {
    /// The plan of a case with these parameters.
    pub(super) fn new(case: &Case, params: &Params) -> Result<Plan, CaseError> {
        let mut planner = Planner {
            case,
            params,
            plan: Plan::default(),
            op: 0,
            namespaces: BTreeSet::new(),
            unawaited: Vec::new(),
            collected: None,
        };
        for op in &case.workload_template {
            planner.add(op)?;
        }
        let spans = planner.plan.steps.iter().filter(|step| matches!(step, Step::Stop)).count();
        if spans != 1 || planner.plan.measured.is_empty() {
            return Err(case.error("it must collect metrics exactly once, and for at least one pod"));
        }
        Ok(planner.plan)
    }

    fn select(
        &self,
        among: impl Iterator<Item = usize>,
        namespaces: &[String],
        labels: &Labels,
    ) -> Vec<usize> {
        let is_selected = |&position: &usize| {
            let pod = &self.pods[position];
            (namespaces.is_empty() || namespaces.contains(&pod.namespace))
                && labels.iter().all(|(key, value)| pod.labels.get(key) == Some(value))
        };
        among.filter(is_selected).collect()
    }
}

struct Planner<'a> {
    case: &'a Case,
    params: &'a Params,
    plan: Plan,
    /// The operation's position with pod sets unrolled: cases refer to the namespaces that are named after it.
    op: usize,
    namespaces: BTreeSet<String>,
    /// Pods that were created without waiting, and whose binding no barrier has waited for.
    unawaited: Vec<usize>,
    /// The namespaces, the selector and the first pod of the span that is open.
    collected: Option<(&'a [String], &'a Labels, usize)>,
}

impl<'a> Planner<'a> {
    fn add(&mut self, op: &'a Op) -> Result<(), CaseError> {
        match op {
            Op::CreateNodes(op) => self.nodes(op)?,
            Op::CreateNamespaces { prefix, count, count_param, namespace_template_path } => {
                let template =
                    self.template_or(namespace_template_path.as_deref(), objects::namespace(""))?;
                let mut jobs = Vec::new();
                for place in self.places(*count, count_param)? {
                    let (mut namespace, name) =
                        (template.object(place)?, format!("{prefix}-{}", place.index));
                    namespace["metadata"]["name"] = name.as_str().into();
                    self.namespaces.insert(name);
                    jobs.push(job(vec![Write::create(NAMESPACES, &namespace)]));
                }
                self.plan.steps.push(Step::Rapid(jobs));
            }
            Op::CreatePods(op) => self.pods(op, &self.own_namespace(&op.namespace))?,
            Op::CreatePodSets { count, count_param, namespace_prefix, create_pods_op } => {
                let Op::CreatePods(op) = &**create_pods_op else {
                    return Err(self.case.error("createPodsOp must have the opcode createPods"));
                };
                for place in self.places(*count, count_param)? {
                    self.pods(op, &format!("{namespace_prefix}-{}", place.index))?;
                    self.op += 1;
                }
                return Ok(());
            }
            Op::CreateAny { count, count_param, namespace, template_path } => {
                let template = self.case.template(template_path)?;
                let mut jobs = Vec::new();
                for place in self.places(*count, count_param)? {
                    let object = objects::named(template.object(place)?, self.op, place.index);
                    let collection = self.collection(&object, namespace.as_deref())?;
                    jobs.push(job(vec![Write::create(&collection, &object)]));
                }
                self.plan.steps.push(Step::Rapid(jobs));
            }
            Op::UpdateAny(op) => self.updates(op)?,
            Op::DeletePods { namespace, label_selector, delete_pods_per_second, skip_wait_to_completion } => {
                let all = 0..self.plan.pods.len();
                let chosen = self.plan.select(all, std::slice::from_ref(namespace), label_selector);
                let delete = |position: usize| {
                    job(vec![Write::delete(&objects::pods(namespace), &self.plan.pods[position].name)])
                };
                let jobs = chosen.into_iter().map(delete).collect();
                let interval = interval(*delete_pods_per_second);
                self.plan.steps.push(Step::Paced { jobs, interval, in_background: *skip_wait_to_completion });
            }
            Op::Churn(op) => self.churn(op)?,
            Op::Barrier { namespaces, label_selector, stage_requirement } => {
                let pods = self.plan.select(self.unawaited.iter().copied(), namespaces, label_selector);
                if *stage_requirement == Stage::Scheduled {
                    self.unawaited.retain(|position| pods.binary_search(position).is_err());
                }
                self.plan.steps.push(Step::Wait(pods, *stage_requirement));
            }
            Op::StartCollectingMetrics { namespaces, label_selector, .. } => {
                self.collected = Some((namespaces, label_selector, self.plan.pods.len()));
                self.plan.steps.push(Step::Start);
            }
            Op::StopCollectingMetrics {} => {
                let Some((namespaces, labels, first)) = self.collected.take() else {
                    return Err(self
                        .case
                        .error("stopCollectingMetrics needs a startCollectingMetrics before it"));
                };
                self.plan.measured = self.plan.select(first..self.plan.pods.len(), namespaces, labels);
                self.plan.steps.push(Step::Stop);
            }
        }
        self.op += 1;
        Ok(())
    }

    fn nodes(&mut self, op: &CreateNodes) -> Result<(), CaseError> {
        let template = self.template_or(op.node_template_path.as_deref(), objects::node())?;
        // Upstream's test of declared features adds these in code.
        let features = self.params.get("numNodeDeclaredFeatures").copied().unwrap_or(0);
        let features: BTreeSet<String> = (1..=features).map(|number| format!("Feature{number}")).collect();
        let mut jobs = Vec::new();
        for place in self.places(op.count, &op.count_param)? {
            let mut node = objects::named(template.object(place)?, self.op, place.index);
            let name = objects::name(&node).to_owned();
            node["metadata"]["labels"]["kubernetes.io/hostname"] = name.as_str().into();
            if let Some(strategy) = &op.label_node_prepare_strategy {
                let turn = place.index.checked_rem(strategy.label_values.len());
                let turn = turn.ok_or_else(|| self.case.error("labelValues must not be empty"))?;
                node["metadata"]["labels"][&strategy.label_key] = strategy.label_values[turn].as_str().into();
            }
            if !features.is_empty() {
                node["status"]["declaredFeatures"] = features.iter().cloned().collect();
            }
            let mut writes = vec![Write::create(NODES, &node)];
            if let Some(strategy) = &op.node_allocatable_strategy {
                writes.push(Write::create(CSI_NODES, &objects::csi_node(&name, strategy)));
            }
            jobs.push(job(writes));
        }
        self.plan.nodes += jobs.len();
        self.plan.steps.push(Step::Rapid(jobs));
        Ok(())
    }

    fn pods(&mut self, op: &CreatePods, namespace: &str) -> Result<(), CaseError> {
        self.ensure(namespace);
        let path = op.pod_template_path.as_deref().or(self.case.default_pod_template_path.as_deref());
        let template = self.template_or(path, objects::pod())?;
        let storage = match (&op.persistent_volume_template_path, &op.persistent_volume_claim_template_path) {
            (Some(volume), Some(claim)) => Some((self.case.template(volume)?, self.case.template(claim)?)),
            (None, None) => None,
            _ => return Err(self.case.error("pods need templates of both volume and claim, or of neither")),
        };
        let first = self.plan.pods.len();
        let mut jobs = Vec::new();
        for place in self.places(op.count, &op.count_param)? {
            let mut pod = objects::named(template.object(place)?, self.op, place.index);
            if path.is_some() {
                // Upstream makes all pods from a file differ in this label.
                pod["metadata"]["labels"]["signature"] = format!("signature-label-{}", place.index).into();
            }
            let mut writes = Vec::new();
            if let Some((volume, claim)) = &storage {
                let pair = (volume.object(place)?, claim.object(place)?);
                writes = objects::bound_volume(&mut pod, pair, namespace, place.index);
            }
            writes.push(Write::create(&objects::pods(namespace), &pod));
            jobs.push(Job { writes, pod: Some(self.plan.pods.len()) });
            let labels = pod["metadata"]["labels"].as_object().into_iter().flatten();
            let labels = labels.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())));
            let (namespace, name) = (namespace.to_owned(), objects::name(&pod).to_owned());
            self.plan.pods.push(Pod { namespace, name, labels: labels.collect() });
        }
        self.create(op, jobs, first..self.plan.pods.len());
        Ok(())
    }

    fn create(&mut self, op: &CreatePods, jobs: Vec<Job>, pods: Range<usize>) {
        if op.collect_metrics {
            self.plan.measured = pods.clone().collect();
            self.plan.steps.push(Step::Start);
        }
        self.plan.steps.push(Step::Rapid(jobs));
        match op.skip_wait_to_completion {
            true => self.unawaited.extend(pods),
            false => self.plan.steps.push(Step::Wait(pods.collect(), Stage::Scheduled)),
        }
        if op.collect_metrics {
            self.plan.steps.push(Step::Stop);
        }
    }

    fn updates(&mut self, op: &UpdateAny) -> Result<(), CaseError> {
        let template = self.case.template(&op.template_path)?;
        let suffix: String = op.subresources.iter().map(|name| format!("/{name}")).collect();
        let mut jobs = Vec::new();
        for place in self.places(op.count, &op.count_param)? {
            let object = template.object(place)?;
            let collection = self.collection(&object, op.namespace.as_deref())?;
            let update = |suffix| Write::update(&collection, &object, suffix);
            jobs.push(job(vec![update(&suffix), update("/status")]));
        }
        self.plan.steps.push(Step::Paced {
            jobs,
            interval: interval(op.update_per_second),
            in_background: false,
        });
        Ok(())
    }

    fn churn(&mut self, op: &Churn) -> Result<(), CaseError> {
        if op.mode == ChurnMode::Recreate && op.number == 0 {
            return Err(self.case.error("churn in the mode recreate needs a number above 0"));
        }
        let namespace = self.own_namespace(&op.namespace);
        let mut objects = Vec::new();
        for path in &op.template_paths {
            let object = self.case.template(path)?.object(Place { index: 0, count: 1 })?;
            objects.push((self.collection(&object, Some(&namespace))?, object));
        }
        let interval = Duration::from_millis(op.interval_milliseconds.unwrap_or(500));
        let churning = Churning { op: self.op, mode: op.mode, number: op.number, interval, objects };
        self.plan.steps.push(Step::Churn(churning));
        Ok(())
    }

    /// The place of each object of an operation.
    fn places(&self, count: Option<usize>, param: &Option<String>) -> Result<Vec<Place>, CaseError> {
        let count = match param {
            None => count.unwrap_or(1),
            Some(param) => {
                let value = param.strip_prefix('$').and_then(|name| self.params.get(name));
                *value.ok_or_else(|| self.case.error(&format!("the workload has no parameter {param}")))?
            }
        };
        Ok((0..count).map(|index| Place { index, count }).collect())
    }

    fn template_or(&self, path: Option<&str>, default: Value) -> Result<Template, CaseError> {
        path.map_or_else(|| Ok(Template::of(default)), |path| self.case.template(path))
    }

    fn own_namespace(&self, given: &Option<String>) -> String {
        given.clone().unwrap_or_else(|| format!("namespace-{}", self.op))
    }

    /// The collection of an object, after a step that creates its namespace if that is new.
    fn collection(&mut self, object: &Value, namespace: Option<&str>) -> Result<String, CaseError> {
        if let Some(namespace) = namespace {
            self.ensure(namespace);
        }
        objects::collection(object, namespace).map_err(|reason| self.case.error(&reason))
    }

    fn ensure(&mut self, namespace: &str) {
        if self.namespaces.insert(namespace.to_owned()) {
            let create = Write::create(NAMESPACES, &objects::namespace(namespace));
            self.plan.steps.push(Step::Rapid(vec![job(vec![create])]));
        }
    }
}

fn job(writes: Vec<Write>) -> Job {
    Job { writes, pod: None }
}

/// The time between requests at a rate; a rate of 0 means no pause.
fn interval(per_second: u32) -> Duration {
    Duration::from_secs(1).checked_div(per_second).unwrap_or_default()
}

#[cfg(test)]
#[path = "plan_test.rs"]
mod tests;
