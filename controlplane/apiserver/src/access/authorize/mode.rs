//! Authorization modes, and the authorizers of the chain.
//!
//! # Invariants
//! - The first authorizer with an opinion decides.
//! - `system:masters` bypasses the chain.
//!
//! Source: k8s.io/kubernetes `pkg/kubeapiserver/authorizer`; k8s.io/apiserver `authorization/union`.

use std::fmt;
use std::sync::Arc;

use super::webhook::Webhook;
use super::{Attributes, NodeGraph, Policies, ResolvedRules, Rule, node};
use crate::StatusError;
use crate::access::Identity;
use crate::server::Server;
use crate::store::StoreError;

/// One authorizer's decision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Decision {
    Allow,
    /// Later authorizers are not consulted.
    Deny,
    /// The next authorizer decides.
    #[default]
    NoOpinion,
}

/// A decision with its reason and error.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Opinion {
    pub(super) decision: Decision,
    /// Why; mostly empty.
    pub(super) reason: String,
    /// Evaluation error; mostly empty.
    pub(super) error: String,
}

impl Opinion {
    pub(super) fn new(decision: Decision, reason: impl Into<String>) -> Opinion {
        Opinion { decision, reason: reason.into(), error: String::new() }
    }
}

/// An authorization mode.
#[derive(Clone)]
pub enum Mode {
    /// Allows everything.
    AlwaysAllow,
    /// Allows nothing; later authorizers still can.
    AlwaysDeny,
    /// The node authorizer, for kubelets.
    Node,
    /// Role-based access control.
    Rbac,
    /// Attribute-based access control, from a policy file.
    Abac(Arc<Policies>),
    /// An external webhook.
    Webhook(Arc<Webhook>),
}

/// One authorizer of the chain.
#[derive(Clone, Debug)]
pub struct Authorizer {
    /// Its name in error messages.
    pub name: String,
    /// Its mode.
    pub mode: Mode,
}

impl Mode {
    /// The mode that `--authorization-mode` names, if it needs no settings of its own.
    pub fn named(name: &str) -> Option<Mode> {
        Some(match name {
            "AlwaysAllow" => Mode::AlwaysAllow,
            "AlwaysDeny" => Mode::AlwaysDeny,
            "Node" => Mode::Node,
            "RBAC" => Mode::Rbac,
            _ => return None,
        })
    }

    /// Its name.
    pub fn name(&self) -> &'static str {
        match self {
            Mode::AlwaysAllow => "AlwaysAllow",
            Mode::AlwaysDeny => "AlwaysDeny",
            Mode::Node => "Node",
            Mode::Rbac => "RBAC",
            Mode::Abac(_) => "ABAC",
            Mode::Webhook(_) => "Webhook",
        }
    }

    /// The default name of an authorizer of this mode.
    pub fn default_name(&self) -> String {
        self.name().to_ascii_lowercase()
    }
}

impl fmt::Debug for Mode {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}

impl From<Mode> for Authorizer {
    fn from(mode: Mode) -> Authorizer {
        Authorizer { name: mode.default_name(), mode }
    }
}

impl Authorizer {
    /// The default chain: Node, then RBAC.
    pub fn defaults() -> Vec<Authorizer> {
        vec![Mode::Node.into(), Mode::Rbac.into()]
    }

    /// This authorizer's decision.
    ///
    /// # Errors
    /// A store error: authorization fails closed.
    pub(super) async fn authorize(
        &self,
        server: &Server,
        caller: &Identity,
        attributes: &Attributes,
    ) -> Result<Opinion, StatusError> {
        let unjudged = |error: StoreError| super::store_error(&error);
        Ok(match &self.mode {
            Mode::AlwaysAllow => Opinion::new(Decision::Allow, ""),
            Mode::AlwaysDeny => Opinion::new(Decision::NoOpinion, "Everything is forbidden."),
            Mode::Node => {
                let relations = NodeGraph::new(server.catalog.schema(), &*server.store);
                match node::authorize(&relations, caller, attributes).await.map_err(unjudged)? {
                    Ok(()) => Opinion::new(Decision::Allow, ""),
                    Err(why) => Opinion::new(Decision::NoOpinion, why),
                }
            }
            Mode::Rbac => {
                let judged = server.access.roles.authorize(caller, attributes).await.map_err(unjudged)?;
                Opinion::new(
                    if judged.allowed { Decision::Allow } else { Decision::NoOpinion },
                    judged.reason,
                )
            }
            Mode::Abac(policies) if policies.allow(caller, attributes) => Opinion::new(Decision::Allow, ""),
            Mode::Abac(_) => Opinion::new(Decision::NoOpinion, "No policy matched."),
            Mode::Webhook(webhook) => webhook.authorize(server, caller, attributes).await,
        })
    }

    /// The rules that this authorizer grants a user in a namespace.
    ///
    /// # Errors
    /// The store cannot be read.
    pub(super) async fn rules_for(
        &self,
        server: &Server,
        caller: &Identity,
        namespace: &str,
    ) -> Result<ResolvedRules, StatusError> {
        let unlisted =
            |error: &str| ResolvedRules { rules: Vec::new(), is_incomplete: true, error: error.to_owned() };
        Ok(match &self.mode {
            Mode::AlwaysAllow => {
                ResolvedRules { rules: Rule::everything().into(), ..ResolvedRules::default() }
            }
            Mode::AlwaysDeny => ResolvedRules::default(),
            Mode::Node if node::is_node(caller) => {
                unlisted("node authorizer does not support user rule resolution")
            }
            Mode::Node => ResolvedRules::default(),
            Mode::Rbac => server
                .access
                .roles
                .rules_for(caller, namespace)
                .await
                .map_err(|error| super::store_error(&error))?,
            Mode::Abac(policies) => {
                ResolvedRules { rules: policies.rules(caller, namespace), ..ResolvedRules::default() }
            }
            Mode::Webhook(_) => unlisted("webhook authorizer does not support user rule resolution"),
        })
    }
}
