//! Fills in the rules of ClusterRoles that have an `aggregationRule`.
//!
//! # Invariants
//! - Rules come in the order of the roles' names, each once.
//! - The controller is the field manager of `rules`, and of nothing else.
//!
//! Source: k8s.io/kubernetes `pkg/controller/clusterroleaggregation`.

use futures::future::BoxFuture;
use keelson_client::{ApiError, Client, Controller, Event, Resource, WorkQueue};
use keelson_kinds::selector::label_selector;
use keelson_schema::{Object, Text, Value, json};

use crate::Context;

const ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
const MANAGER: &str = "clusterrole-aggregation-controller";

pub(crate) struct ClusterRoleAggregation {
    client: Client,
    /// One key for all roles, since any may aggregate any other.
    queue: WorkQueue<()>,
}

impl ClusterRoleAggregation {
    pub(crate) fn new(context: &Context) -> ClusterRoleAggregation {
        ClusterRoleAggregation {
            client: context.client.clone(),
            queue: WorkQueue::new(context.clock.clone()),
        }
    }

    async fn reconcile(&self) -> Result<(), ApiError> {
        let roles = self.client.get_tree(ROLES).await?;
        let mut done = Ok(());
        for (name, rules) in outdated(&roles) {
            let mut wanted = Object::new();
            wanted.set("apiVersion", Value::from("rbac.authorization.k8s.io/v1"));
            wanted.set("kind", Value::from("ClusterRole"));
            wanted.child("metadata").set("name", Value::from(name.as_str()));
            wanted.set(Text::fixed("rules"), Value::List(rules));
            let wanted = json::encode_any(&Value::Object(wanted));
            // The write's event triggers another sync, for roles that aggregate this one.
            done = done.and(self.client.apply(&format!("{ROLES}/{name}"), MANAGER, wanted).await);
        }
        done
    }
}

/// The aggregated ClusterRoles whose rules are out of date, with the rules they should have.
fn outdated(list: &Object) -> Vec<(String, Vec<Value>)> {
    let roles: Vec<&Object> = list.list("items").iter().filter_map(Value::as_object).collect();
    let wrong = |role: &&Object| {
        let rules = aggregated_rules(role, &roles).filter(|rules| *rules != role.list("rules"))?;
        Some((name(role).to_owned(), rules))
    };
    roles.iter().filter_map(wrong).collect()
}

/// The rules a role should have; none without an `aggregationRule`.
fn aggregated_rules(role: &Object, roles: &[&Object]) -> Option<Vec<Value>> {
    let selectors = role.object("aggregationRule")?.list("clusterRoleSelectors");
    let mut rules: Vec<Value> = Vec::new();
    for selector in selectors.iter().filter_map(Value::as_object) {
        // An invalid selector matches nothing.
        let Ok(selector) = label_selector::of_object(selector) else { continue };
        for other in roles.iter().filter(|other| name(other) != name(role)) {
            if selector.matches_object(other) {
                let new = other.list("rules").iter().filter(|rule| !rules.contains(rule)).cloned();
                let new: Vec<Value> = new.collect();
                rules.extend(new);
            }
        }
    }
    Some(rules)
}

fn name(role: &Object) -> &str {
    role.object("metadata").and_then(|metadata| metadata.str("name")).unwrap_or_default()
}

impl Controller for ClusterRoleAggregation {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("rbac.authorization.k8s.io", "clusterroles")
    }

    fn on_event(&self, _: &Resource, _: &Event) {
        self.queue.add(());
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(1, |()| self.reconcile()))
    }
}
