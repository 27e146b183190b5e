//! Populates Secrets of the type `kubernetes.io/service-account-token`.
//!
//! # Invariants
//! - A Secret is deleted when its service account is gone.
//! - A deleted Secret is removed from the account's `secrets`.
//! - An existing token is never replaced.
//!
//! Source: k8s.io/kubernetes `pkg/controller/serviceaccount/tokens_controller.go`, `pkg/serviceaccount/legacy.go`.

use std::sync::Arc;

use futures::future::BoxFuture;
use keelson_client::views::{NamespacedName, Object, Secret, Uid};
use keelson_client::{
    ApiError, Cache, Client, Controller, DeleteOptions, Event, IgnoreNotFound, Resource, Selector, WorkQueue,
};
use serde_json::{Value, json};

use super::TYPE;
use crate::signing::ClusterSigner;
use crate::{Context, data};

const WORKERS: usize = 5;
const NAME: &str = "kubernetes.io/service-account.name";
const UID: &str = "kubernetes.io/service-account.uid";

pub(crate) struct TokensController {
    client: Client,
    signer: Arc<dyn ClusterSigner>,
    secrets: Cache<Secret>,
    queue: WorkQueue<Token>,
}

/// A Secret and the account that it says it is for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Token {
    secret: NamespacedName,
    uid: Uid,
    account: Account,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Account {
    name: Arc<str>,
    /// Empty until the token is written.
    uid: Uid,
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error("{0}")]
    Signing(String),
}

impl TokensController {
    pub(crate) fn new(context: &Context) -> TokensController {
        TokensController {
            client: context.client.clone(),
            signer: Arc::clone(&context.signer),
            secrets: context.informers.cache(),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    async fn reconcile(&self, token: Token) -> Result<(), Error> {
        let Token { secret: NamespacedName { namespace, name }, uid, account } = &token;
        let path = format!("/api/v1/namespaces/{namespace}/secrets/{name}");
        let is =
            |found: &Value, uid: &Uid| found["metadata"]["uid"].as_str().map(Uid::new).as_ref() == Some(uid);
        let secret = self.client.find::<Value>(&path).await?.filter(|secret| is(secret, uid));
        let owner = format!("/api/v1/namespaces/{namespace}/serviceaccounts/{}", account.name);
        let is_it = |found: &Value| account.uid.is_empty() || is(found, &account.uid);
        let owner_now = self.client.find::<Value>(&owner).await?.filter(is_it);
        match (secret, owner_now) {
            (None, None) => Ok(()),
            (None, Some(found)) => Ok(self.remove_secret_reference(&owner, found, name).await?),
            (Some(_), None) => {
                let options = DeleteOptions { uid: Some(uid.clone()), ..DeleteOptions::default() };
                match self.client.delete(&path, &options).await {
                    Err(error) if !error.is_not_found() && !error.is_conflict() => Err(error.into()),
                    _ => Ok(()),
                }
            }
            (Some(secret), Some(found)) => self.populate(&path, secret, &found["metadata"]).await,
        }
    }

    /// Fills in the missing token, namespace and CA bundle.
    async fn populate(&self, path: &str, mut secret: Value, account: &Value) -> Result<(), Error> {
        let metadata = &secret["metadata"];
        let (namespace, name) = (metadata["namespace"].clone(), metadata["name"].clone());
        let ca_bundle = self.signer.ca_bundle();
        let lacks = |field: &str| secret["data"][field].as_str().is_none_or(str::is_empty);
        let lacks_ca = !ca_bundle.is_empty() && data::text(&secret["data"]["ca.crt"]) != ca_bundle;
        let (lacks_namespace, lacks_token) = (lacks("namespace"), lacks("token"));
        if !lacks_ca && !lacks_namespace && !lacks_token {
            return Ok(());
        }
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        if lacks_ca {
            secret["data"]["ca.crt"] = data::value(ca_bundle.as_bytes());
        }
        if lacks_namespace {
            secret["data"]["namespace"] = data::value(text(&namespace).as_bytes());
        }
        if lacks_token {
            let claims = json!({
                "iss": "kubernetes/serviceaccount",
                "kubernetes.io/serviceaccount/namespace": namespace,
                "kubernetes.io/serviceaccount/secret.name": name,
                "kubernetes.io/serviceaccount/service-account.name": account["name"],
                "kubernetes.io/serviceaccount/service-account.uid": account["uid"],
                "sub": format!("system:serviceaccount:{}:{}", text(&namespace), text(&account["name"])),
            });
            let token = self.signer.sign_token(&claims).await.map_err(Error::Signing)?;
            secret["data"]["token"] = data::value(token.as_bytes());
        }
        for (annotation, value) in [(NAME, &account["name"]), (UID, &account["uid"])] {
            secret["metadata"]["annotations"][annotation] = value.clone();
        }
        match self.client.update(path, &secret).await {
            // The concurrent update's event requeues it.
            Err(error) if !error.is_not_found() && !error.is_conflict() => Err(error.into()),
            _ => Ok(()),
        }
    }

    async fn remove_secret_reference(
        &self,
        path: &str,
        mut account: Value,
        name: &str,
    ) -> Result<(), ApiError> {
        let named = account["secrets"].as_array().cloned().unwrap_or_default();
        let others: Vec<Value> = named.iter().filter(|secret| secret["name"] != name).cloned().collect();
        if others.len() == named.len() {
            return Ok(());
        }
        account["secrets"] = others.into();
        self.client.update(path, &account).await.ignore_not_found().map(drop)
    }
}

/// The token in a Secret, if it is for one.
fn token(secret: &Secret) -> Option<Token> {
    let value_of = |annotation: &str| secret.metadata.annotations.get(annotation).unwrap_or_default();
    let account = Account { name: value_of(NAME).into(), uid: value_of(UID).into() };
    let token = Token { secret: secret.metadata.key(), uid: secret.metadata.uid.clone(), account };
    (*secret.kind == *TYPE && !token.account.name.is_empty()).then_some(token)
}

impl Controller for TokensController {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("", "secrets") || resource.is("", "serviceaccounts")
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        match event {
            Event::Applied { new: Object::Secret(secret), .. } | Event::Deleted(Object::Secret(secret)) => {
                token(secret).into_iter().for_each(|token| self.queue.add(token));
            }
            Event::Deleted(account) => {
                let account = account.metadata();
                let tokens = self.secrets.select(&account.namespace, &Selector::default());
                let tokens = tokens.iter().filter_map(|secret| token(secret));
                tokens
                    .filter(|token| token.account.name == account.name)
                    .for_each(|token| self.queue.add(token));
            }
            // Accounts may have been deleted while the watch was down.
            Event::Synced => {
                let tokens = self.secrets.list();
                tokens.iter().filter_map(|secret| token(secret)).for_each(|token| self.queue.add(token));
            }
            Event::Applied { .. } => {}
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(WORKERS, |token| self.reconcile(token)))
    }
}
