//! A port on which every caller is the same user.

use std::net::SocketAddr;
use std::sync::Arc;

use keelson_apiserver::access::Identity;
use keelson_apiserver::edge::Edge;
use keelson_edge::listener::{BindOptions, Listener, Server, ServerOptions};

/// Serves plain HTTP on the caller's runtime, for as long as that runs.
pub(crate) fn listen(edge: &Arc<Edge>, who: Option<Identity>) -> (SocketAddr, Arc<Server>) {
    let url = "http://127.0.0.1:0".parse().unwrap();
    let listeners = Listener::bind_all(&[url], None, &BindOptions::default()).unwrap();
    let address = listeners[0].local_address().unwrap();
    let identify = Arc::new(move |extensions: &mut http::Extensions| {
        if let Some(who) = &who {
            extensions.insert(who.clone());
        }
    });
    let server = Arc::new(edge.listen(listeners, ServerOptions::default(), identify).unwrap());
    let held = Arc::clone(&server);
    tokio::spawn(async move {
        std::future::pending::<()>().await;
        drop(held);
    });
    (address, server)
}
