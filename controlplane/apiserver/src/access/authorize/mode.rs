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
use super::{Attributes, Policies, Relations, Rights, Rule, node};
use crate::Refusal;
use crate::access::Identity;
use crate::server::Server;
use crate::store::StoreError;

/// One authorizer's decision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Decision {
    Yes,
    /// Later authorizers are not consulted.
    No,
    /// The next authorizer decides.
    #[default]
    None,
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
    pub fn usual_name(&self) -> String {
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
        Authorizer { name: mode.usual_name(), mode }
    }
}

impl Authorizer {
    /// The default chain: Node, then RBAC.
    pub fn usual() -> Vec<Authorizer> {
        vec![Mode::Node.into(), Mode::Rbac.into()]
    }

    /// This authorizer's decision.
    ///
    /// # Errors
    /// A store error: authorization fails closed.
    pub(super) async fn opinion(
        &self,
        server: &Server,
        who: &Identity,
        asked: &Attributes,
    ) -> Result<Opinion, Refusal> {
        let unjudged = |error: StoreError| super::unjudged(&error);
        Ok(match &self.mode {
            Mode::AlwaysAllow => Opinion::new(Decision::Yes, ""),
            Mode::AlwaysDeny => Opinion::new(Decision::None, "Everything is forbidden."),
            Mode::Node => {
                let relations = Relations::new(server.catalog.schema(), &*server.store);
                match node::judge(&relations, who, asked).await.map_err(unjudged)? {
                    Ok(()) => Opinion::new(Decision::Yes, ""),
                    Err(why) => Opinion::new(Decision::None, why),
                }
            }
            Mode::Rbac => {
                let judged = server.access.roles.judge(who, asked).await.map_err(unjudged)?;
                Opinion::new(if judged.allowed { Decision::Yes } else { Decision::None }, judged.reason)
            }
            Mode::Abac(policies) if policies.allow(who, asked) => Opinion::new(Decision::Yes, ""),
            Mode::Abac(_) => Opinion::new(Decision::None, "No policy matched."),
            Mode::Webhook(webhook) => webhook.opinion(server, who, asked).await,
        })
    }

    /// The rules that this authorizer grants a user in a namespace.
    ///
    /// # Errors
    /// The store cannot be read.
    pub(super) async fn rights(
        &self,
        server: &Server,
        who: &Identity,
        namespace: &str,
    ) -> Result<Rights, Refusal> {
        let unlisted =
            |error: &str| Rights { rules: Vec::new(), is_incomplete: true, error: error.to_owned() };
        Ok(match &self.mode {
            Mode::AlwaysAllow => Rights { rules: Rule::everything().into(), ..Rights::default() },
            Mode::AlwaysDeny => Rights::default(),
            Mode::Node if node::is_node(who) => {
                unlisted("node authorizer does not support user rule resolution")
            }
            Mode::Node => Rights::default(),
            Mode::Rbac => {
                server.access.roles.rights(who, namespace).await.map_err(|error| super::unjudged(&error))?
            }
            Mode::Abac(policies) => Rights { rules: policies.rules(who, namespace), ..Rights::default() },
            Mode::Webhook(_) => unlisted("webhook authorizer does not support user rule resolution"),
        })
    }
}
