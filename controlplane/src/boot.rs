//! The objects that every cluster begins with.
//!
//! Owns [`Boot`] and `controlplane/boot/objects.txt`, taken from a real server by `controlplane/boot/take.py`; roles and bindings
//! are those of `access::boot`.
//!
//! # Invariants
//! - Objects go through the request pipeline like everybody's, under the API server's own name.
//! - What is there is left as it is, so a restart writes nothing.
//! - Writes are under way at once, and so share their commits.
//!
//! Source: k8s.io/kubernetes `pkg/controlplane`, `plugin/pkg/auth/authorizer/rbac/bootstrappolicy`.

use std::collections::{HashMap, HashSet};

use futures::{StreamExt, stream};
use http::{Method, StatusCode};
use keelson_apiserver::access;
use keelson_apiserver::server::{Ambient, Server};
use serde_json::{Value, json};

use crate::ambient::World;
use crate::own::{self, OwnError};
use crate::range::ServiceRange;

const OBJECTS: &str = include_str!("../boot/objects.txt");
/// Others live in them, or have addresses of them.
const GROUNDS: [&str; 2] = ["/api/v1/namespaces", RANGES];
const RANGES: &str = "/apis/networking.k8s.io/v1/servicecidrs";
const SERVICES: &str = "/api/v1/services";
/// More than there are: all of them share a few commits, and the memory is that of the objects.
const AT_ONCE: usize = 256;

/// What differs between clusters.
#[derive(Clone, Copy, Debug)]
pub struct Boot {
    /// Addresses of services.
    pub services: ServiceRange,
    /// The port of the API.
    pub port: u16,
}

/// An object, where it belongs, and who writes it: owners of fields are named after them.
struct First<'a> {
    resource: &'a str,
    creator: &'a str,
    object: Value,
    /// What a creation cannot say, and who says it.
    status: Option<(&'a str, Value)>,
}

impl Boot {
    /// Makes what is missing; gives how many objects that were.
    ///
    /// # Errors
    /// The first object that was refused. What was made before it stays.
    pub async fn run(&self, server: &Server) -> Result<usize, OwnError> {
        let text = self.filled_in();
        let all = text.lines().filter_map(First::read).filter(|first| first.is_for(server));
        let all: Vec<First<'_>> = all.collect();
        let (grounds, rest): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|first| GROUNDS.contains(&first.resource));
        let grounds = make_missing(server, grounds).await?;
        let roles = async { access::boot::run(server).await.map_err(OwnError::from) };
        let (rest, roles) = futures::try_join!(make_missing(server, rest), roles)?;
        Ok(grounds + rest + roles)
    }

    /// Makes what others rest on again where it was deleted: it is looked at one by one, since there is much else in the lists.
    /// A cluster that has a second family of addresses since the last start gets its range.
    ///
    /// # Errors
    /// The first object that was refused.
    pub async fn restore(&self, server: &Server) -> Result<(), OwnError> {
        let text = self.filled_in();
        let all = text.lines().filter_map(First::read);
        for first in all.filter(|first| first.resource == SERVICES || GROUNDS.contains(&first.resource)) {
            let path = format!("{}/{}", first.collection(), first.name());
            match own::send(server, Method::GET, &path, None).await {
                Err(error) if error.status == StatusCode::NOT_FOUND => first.make(server).await?,
                found if first.resource == RANGES => self.widen(server, &path, found?).await?,
                found => drop(found?),
            }
        }
        Ok(())
    }

    /// Adds the range of a second family to the one of the first; nothing else may change in it.
    async fn widen(&self, server: &Server, path: &str, mut held: Value) -> Result<(), OwnError> {
        let wanted = self.services.texts();
        if wanted.len() < 2 || held["spec"]["cidrs"] != json!(wanted[..1]) {
            return Ok(());
        }
        held["spec"]["cidrs"] = json!(wanted);
        match own::send(server, Method::PUT, path, Some(&held)).await {
            // Another server of the cluster was faster.
            Err(error) if error.status == StatusCode::CONFLICT => Ok(()),
            changed => changed.map(drop),
        }
    }

    fn filled_in(&self) -> String {
        let address = self.services.first();
        OBJECTS
            .replace("<service-range>", &self.services.texts().join("\",\""))
            .replace("<service-address>", &address.to_string())
            .replace("<port>", &self.port.to_string())
            .replace("<time>", &World.now())
    }
}

async fn make_missing(server: &Server, wanted: Vec<First<'_>>) -> Result<usize, OwnError> {
    let resources: HashSet<&str> = wanted.iter().map(|first| first.resource).collect();
    let look = |resource| async move { (resource, places(server, resource).await) };
    let found: HashMap<&str, Option<HashSet<String>>> =
        stream::iter(resources).map(look).buffer_unordered(AT_ONCE).collect().await;
    let is_missing = |first: &First<'_>| match &found[first.resource] {
        Some(held) => !held.contains(&place(&first.object)),
        // It was chosen not to serve it.
        None => false,
    };
    let missing: Vec<First<'_>> = wanted.into_iter().filter(is_missing).collect();
    let count = missing.len();
    let made: Vec<Result<(), OwnError>> =
        stream::iter(missing).map(|first| first.make(server)).buffer_unordered(AT_ONCE).collect().await;
    made.into_iter().collect::<Result<(), _>>()?;
    Ok(count)
}

/// The places of a resource's objects, if it is served. What cannot be read is made, and its refusal then tells why.
async fn places(server: &Server, resource: &str) -> Option<HashSet<String>> {
    let list = match own::names(server, resource).await {
        Err(error) if error.status == StatusCode::NOT_FOUND => return None,
        found => found.unwrap_or_default(),
    };
    let items = list["items"].as_array().map(Vec::as_slice).unwrap_or_default();
    Some(items.iter().map(place).collect())
}

/// Namespace and name in one word.
fn place(object: &Value) -> String {
    let word = |name: &str| object["metadata"][name].as_str().unwrap_or_default();
    format!("{} {}", word("namespace"), word("name"))
}

impl First<'_> {
    fn read(line: &str) -> Option<First<'_>> {
        let mut words = line.splitn(4, ' ');
        let (resource, creator, judge) = (words.next()?, words.next()?, words.next()?);
        let mut object: Value = serde_json::from_str(words.next()?).ok()?;
        let status = object.as_object_mut()?.remove("status").map(|status| (judge, status));
        Some(First { resource, creator, object, status })
    }

    /// An APIService is for a version, which the server may have been told not to serve.
    fn is_for(&self, server: &Server) -> bool {
        let spec = &self.object["spec"];
        let word = |name: &str| spec[name].as_str().unwrap_or_default();
        self.object["kind"] != "APIService" || server.serves(word("group"), word("version"))
    }

    /// The path of the objects beside it.
    fn collection(&self) -> String {
        match self.object["metadata"]["namespace"].as_str() {
            Some(namespace) => {
                let (group, name) = self.resource.rsplit_once('/').unwrap_or_default();
                format!("{group}/namespaces/{namespace}/{name}")
            }
            None => self.resource.to_owned(),
        }
    }

    fn name(&self) -> &str {
        self.object["metadata"]["name"].as_str().unwrap_or_default()
    }

    /// Creates the object, then applies its status.
    async fn make(self, server: &Server) -> Result<(), OwnError> {
        let collection = self.collection();
        let path = format!("{collection}?fieldManager={}", self.creator);
        match own::send(server, Method::POST, &path, Some(&self.object)).await {
            // Another server of the cluster was faster. An address is looked at before the name, and is taken by then.
            Err(error) if error.status == StatusCode::CONFLICT => return Ok(()),
            Err(error) if error.status == StatusCode::UNPROCESSABLE_ENTITY => {
                let object = format!("{collection}/{}", self.name());
                return own::send(server, Method::GET, &object, None).await.map(drop).map_err(|_| error);
            }
            made => made?,
        };
        let Some((judge, status)) = &self.status else { return Ok(()) };
        let path = format!("{collection}/{}/status?fieldManager={judge}&force=true", self.name());
        let judged = json!({
            "apiVersion": self.object["apiVersion"],
            "kind": self.object["kind"],
            "metadata": { "name": self.name() },
            "status": status,
        });
        own::send(server, Method::PATCH, &path, Some(&judged)).await.map(drop)
    }
}
