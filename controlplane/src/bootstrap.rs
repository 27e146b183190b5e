//! The bootstrap objects that every cluster starts with.
//!
//! They are in `controlplane/boot/objects.txt`, recorded from a kube-apiserver by `controlplane/boot/take.py`. Roles and bindings
//! come from the API server's bootstrap policy.
//!
//! # Invariants
//! - Objects go through the normal request pipeline, as the API server's own user.
//! - Existing objects are left alone, so a restart writes nothing. The exception: the node port of the `kubernetes` Service
//!   follows its flag.
//! - Writes are concurrent, so they share commits.
//!
//! Source: k8s.io/kubernetes `pkg/controlplane`, `plugin/pkg/auth/authorizer/rbac/bootstrappolicy`.

use std::collections::{HashMap, HashSet};

use futures::{StreamExt, stream};
use http::{Method, StatusCode};
use keelson_apiserver::access;
use keelson_apiserver::server::{Ambient, Server};
use serde_json::{Value, json};

use crate::ambient::SystemClock;
use crate::loopback::{self, LoopbackError};
use crate::service_cidr::ServiceRange;

const OBJECTS: &str = include_str!("../boot/objects.txt");
/// Resources that are created first: other objects need their namespace or their Service CIDR.
const PREREQUISITES: [&str; 2] = ["/api/v1/namespaces", SERVICE_CIDRS];
const SERVICE_CIDRS: &str = "/apis/networking.k8s.io/v1/servicecidrs";
const SERVICES: &str = "/api/v1/services";
const KUBERNETES_SERVICE: &str = "/api/v1/namespaces/default/services/kubernetes";
/// More than there are objects, so that all share a few commits; it costs only the objects' memory.
const CONCURRENCY: usize = 256;

/// The cluster-specific values in the bootstrap objects.
#[derive(Clone, Copy, Debug)]
pub struct Bootstrap {
    /// Addresses of services.
    pub services: ServiceRange,
    /// The port of the API.
    pub port: u16,
    /// The node port of the `kubernetes` Service; without one its type is ClusterIP.
    pub node_port: Option<u16>,
}

/// A bootstrap object with its resource path and field manager.
struct BootstrapObject<'a> {
    resource: &'a str,
    field_manager: &'a str,
    object: Value,
    /// The status, which a create cannot set, and its field manager.
    status: Option<(&'a str, Value)>,
}

impl Bootstrap {
    /// Creates the missing objects and returns their number.
    ///
    /// # Errors
    /// The first rejected object. Those created before it stay.
    pub async fn run(&self, server: &Server) -> Result<usize, LoopbackError> {
        let text = self.filled_in();
        let all = text.lines().filter_map(BootstrapObject::read).filter(|entry| entry.is_served_by(server));
        let all: Vec<BootstrapObject<'_>> = all.collect();
        let (prerequisites, rest): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|entry| PREREQUISITES.contains(&entry.resource));
        let prerequisites = create_missing(server, prerequisites).await?;
        let roles = async { access::boot::run(server).await.map_err(LoopbackError::from) };
        let (rest, roles) = futures::try_join!(create_missing(server, rest), roles)?;
        self.set_node_port(server).await?;
        Ok(prerequisites + rest + roles)
    }

    /// Gives the `kubernetes` Service its node port, or takes it away.
    async fn set_node_port(&self, server: &Server) -> Result<(), LoopbackError> {
        let mut service = match loopback::send(server, Method::GET, KUBERNETES_SERVICE, None).await {
            // The resource is disabled.
            Err(error) if error.status == StatusCode::NOT_FOUND => return Ok(()),
            found => found?,
        };
        let spec = &mut service["spec"];
        let Some(port) = spec["ports"].get_mut(0).filter(|port| port["nodePort"] != json!(self.node_port))
        else {
            return Ok(());
        };
        port["nodePort"] = json!(self.node_port);
        spec["type"] = if self.node_port.is_some() { "NodePort" } else { "ClusterIP" }.into();
        match loopback::send(server, Method::PUT, KUBERNETES_SERVICE, Some(&service)).await {
            // Another server of the cluster was faster.
            Err(error) if error.status == StatusCode::CONFLICT => Ok(()),
            changed => changed.map(drop),
        }
    }

    /// Recreates deleted system namespaces, the default ServiceCIDR and the `kubernetes` Service. Each is read by name, since
    /// their lists can be long. A cluster that became dual-stack since the last start gets its second CIDR.
    ///
    /// # Errors
    /// The first rejected object.
    pub async fn restore(&self, server: &Server) -> Result<(), LoopbackError> {
        let text = self.filled_in();
        let all = text.lines().filter_map(BootstrapObject::read);
        for entry in all.filter(|entry| entry.resource == SERVICES || PREREQUISITES.contains(&entry.resource))
        {
            let path = format!("{}/{}", entry.collection(), entry.name());
            match loopback::send(server, Method::GET, &path, None).await {
                Err(error) if error.status == StatusCode::NOT_FOUND => {
                    let is_service = entry.resource == SERVICES;
                    entry.create(server).await?;
                    if is_service {
                        self.set_node_port(server).await?;
                    }
                }
                found if entry.resource == SERVICE_CIDRS => {
                    self.add_secondary_cidr(server, &path, found?).await?
                }
                found => drop(found?),
            }
        }
        Ok(())
    }

    /// Adds the second IP family's CIDR, the only change that a ServiceCIDR allows.
    async fn add_secondary_cidr(
        &self,
        server: &Server,
        path: &str,
        mut stored: Value,
    ) -> Result<(), LoopbackError> {
        let wanted = self.services.cidrs();
        if wanted.len() < 2 || stored["spec"]["cidrs"] != json!(wanted[..1]) {
            return Ok(());
        }
        stored["spec"]["cidrs"] = json!(wanted);
        match loopback::send(server, Method::PUT, path, Some(&stored)).await {
            // Another server of the cluster was faster.
            Err(error) if error.status == StatusCode::CONFLICT => Ok(()),
            changed => changed.map(drop),
        }
    }

    fn filled_in(&self) -> String {
        let address = self.services.first();
        OBJECTS
            .replace("<service-range>", &self.services.cidrs().join("\",\""))
            .replace("<service-address>", &address.to_string())
            .replace("<port>", &self.port.to_string())
            .replace("<time>", &SystemClock.now())
    }
}

async fn create_missing(server: &Server, wanted: Vec<BootstrapObject<'_>>) -> Result<usize, LoopbackError> {
    let resources: HashSet<&str> = wanted.iter().map(|entry| entry.resource).collect();
    let look = |resource| async move { (resource, existing_keys(server, resource).await) };
    let found: HashMap<&str, Option<HashSet<String>>> =
        stream::iter(resources).map(look).buffer_unordered(CONCURRENCY).collect().await;
    let is_missing = |entry: &BootstrapObject<'_>| match &found[entry.resource] {
        Some(stored) => !stored.contains(&object_key(&entry.object)),
        // The resource is disabled.
        None => false,
    };
    let missing: Vec<BootstrapObject<'_>> = wanted.into_iter().filter(is_missing).collect();
    let count = missing.len();
    let created: Vec<Result<(), LoopbackError>> =
        stream::iter(missing).map(|entry| entry.create(server)).buffer_unordered(CONCURRENCY).collect().await;
    created.into_iter().collect::<Result<(), _>>()?;
    Ok(count)
}

/// The keys of a resource's objects, or `None` if it is not served. A failed list counts as empty: the create then reports why.
async fn existing_keys(server: &Server, resource: &str) -> Option<HashSet<String>> {
    let list = match loopback::list_metadata(server, resource).await {
        Err(error) if error.status == StatusCode::NOT_FOUND => return None,
        found => found.unwrap_or_default(),
    };
    let items = list["items"].as_array().map(Vec::as_slice).unwrap_or_default();
    Some(items.iter().map(object_key).collect())
}

/// Namespace and name in one word.
fn object_key(object: &Value) -> String {
    let word = |name: &str| object["metadata"][name].as_str().unwrap_or_default();
    format!("{} {}", word("namespace"), word("name"))
}

impl BootstrapObject<'_> {
    fn read(line: &str) -> Option<BootstrapObject<'_>> {
        let mut words = line.splitn(4, ' ');
        let (resource, creator, manager) = (words.next()?, words.next()?, words.next()?);
        let mut object: Value = serde_json::from_str(words.next()?).ok()?;
        let status = object.as_object_mut()?.remove("status").map(|status| (manager, status));
        Some(BootstrapObject { resource, field_manager: creator, object, status })
    }

    /// False for an APIService whose group version is disabled.
    fn is_served_by(&self, server: &Server) -> bool {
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
    async fn create(self, server: &Server) -> Result<(), LoopbackError> {
        let collection = self.collection();
        let path = format!("{collection}?fieldManager={}", self.field_manager);
        match loopback::send(server, Method::POST, &path, Some(&self.object)).await {
            // Another server was faster. For a Service that shows as 422: the cluster IP is checked before the name.
            Err(error) if error.status == StatusCode::CONFLICT => return Ok(()),
            Err(error) if error.status == StatusCode::UNPROCESSABLE_ENTITY => {
                let object = format!("{collection}/{}", self.name());
                return loopback::send(server, Method::GET, &object, None).await.map(drop).map_err(|_| error);
            }
            created => created?,
        };
        let Some((manager, status)) = &self.status else { return Ok(()) };
        let path = format!("{collection}/{}/status?fieldManager={manager}&force=true", self.name());
        let patch = json!({
            "apiVersion": self.object["apiVersion"],
            "kind": self.object["kind"],
            "metadata": { "name": self.name() },
            "status": status,
        });
        loopback::send(server, Method::PATCH, &path, Some(&patch)).await.map(drop)
    }
}
