//! The bootstrap objects that every cluster starts with.
//!
//! They are in `controlplane/boot/objects.txt`, recorded from a kube-apiserver by `controlplane/boot/take.py`. Roles and bindings
//! come from the API server's bootstrap policy.
//!
//! # Invariants
//! - Objects go through the normal request pipeline, as the API server's own user.
//! - Existing objects are left alone, so a restart writes nothing.
//! - Writes are concurrent, so they share commits.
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
/// Resources that are created first: other objects need their namespace or their Service CIDR.
const GROUNDS: [&str; 2] = ["/api/v1/namespaces", RANGES];
const RANGES: &str = "/apis/networking.k8s.io/v1/servicecidrs";
const SERVICES: &str = "/api/v1/services";
/// More than there are objects, so that all share a few commits; it costs only the objects' memory.
const AT_ONCE: usize = 256;

/// The cluster-specific values in the bootstrap objects.
#[derive(Clone, Copy, Debug)]
pub struct Boot {
    /// Addresses of services.
    pub services: ServiceRange,
    /// The port of the API.
    pub port: u16,
}

/// A bootstrap object with its resource path and field manager.
struct First<'a> {
    resource: &'a str,
    creator: &'a str,
    object: Value,
    /// The status, which a create cannot set, and its field manager.
    status: Option<(&'a str, Value)>,
}

impl Boot {
    /// Creates the missing objects and returns their number.
    ///
    /// # Errors
    /// The first rejected object. Those created before it stay.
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

    /// Recreates deleted system namespaces, the default ServiceCIDR and the `kubernetes` Service. Each is read by name, since
    /// their lists can be long. A cluster that became dual-stack since the last start gets its second CIDR.
    ///
    /// # Errors
    /// The first rejected object.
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

    /// Adds the second IP family's CIDR, the only change that a ServiceCIDR allows.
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
        // The resource is disabled.
        None => false,
    };
    let missing: Vec<First<'_>> = wanted.into_iter().filter(is_missing).collect();
    let count = missing.len();
    let made: Vec<Result<(), OwnError>> =
        stream::iter(missing).map(|first| first.make(server)).buffer_unordered(AT_ONCE).collect().await;
    made.into_iter().collect::<Result<(), _>>()?;
    Ok(count)
}

/// The keys of a resource's objects, or `None` if it is not served. A failed list counts as empty: the create then reports why.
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

    /// False for an APIService whose group version is disabled.
    fn is_for(&self, server: &Server) -> bool {
        let spec = &self.object["spec"];
        let word = |name: &str| spec[name].as_str().unwrap_or_default();
        self.object["kind"] != "APIService" || server.serves(word("group"), word("version"))
    }

    /// The path of the object's collection.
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
            // Another server was faster. For a Service that shows as 422: the cluster IP is checked before the name.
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
