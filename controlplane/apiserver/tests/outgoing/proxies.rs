//! Calls through proxies: upstream's choice of the proxy (`record/proxies`), and a mock proxy on loopback.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Uri};
use keelson_apiserver::outgoing::{
    Credentials, Login, Network, Outgoing, Peer, Proxies, Proxy, ProxyScheme, Route, Stream,
};
use keelson_apiserver::server::Server;
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::admission_webhooks::{admin, server};
use super::world::{self, Others, Way};

/// Reads variables that are written `NAME=value`.
fn proxies<'a>(variables: impl Iterator<Item = &'a str> + Clone) -> Proxies {
    Proxies::from_environment(|name| {
        variables
            .clone()
            .find_map(|variable| variable.strip_prefix(name)?.strip_prefix('='))
            .map(str::to_owned)
    })
}

/// A recorded proxy, with the protocol and port that Go's transport uses for its scheme.
fn recorded_proxy(text: &str) -> Option<Proxy> {
    let [scheme, host, port, login @ ..] = &text.split(' ').collect::<Vec<_>>()[..] else { return None };
    let (scheme, usual) = match *scheme {
        "https" => (ProxyScheme::Https, 443),
        "socks5" | "socks5h" => (ProxyScheme::Socks5, 1080),
        _ => (ProxyScheme::Http, 80),
    };
    let login = login.first().map(|name| ((*name).to_owned(), login[1].to_owned()));
    Some(Proxy { scheme, host: (*host).to_owned(), port: port.parse().unwrap_or(usual), login })
}

#[test]
fn the_proxy_is_chosen_as_upstream_chooses_it() {
    let mut lines = include_str!("../recorded/proxies.jsonl").lines();
    let urls: Vec<String> = serde_json::from_str(lines.next().unwrap()).unwrap();
    let (mut asked, mut wrong) = (0, Vec::new());
    for line in lines {
        let record: Value = serde_json::from_str(line).unwrap();
        let texts = |name: &str| record[name].as_array().unwrap().iter().map(|text| text.as_str().unwrap());
        let proxies = proxies(texts("environment"));
        for (url, upstream) in urls.iter().zip(texts("proxies")) {
            let url: Uri = url.parse().unwrap();
            let is_secure = url.scheme_str() == Some("https");
            let port = url.port_u16().unwrap_or(if is_secure { 443 } else { 80 });
            let ours = proxies.select(is_secure, url.host().unwrap().trim_matches(['[', ']']), port);
            asked += 1;
            if ours != recorded_proxy(upstream).as_ref() {
                wrong.push(format!("{} {url}: {ours:?} instead of {upstream:?}", record["environment"]));
            }
        }
    }
    assert!(asked > 2000 && wrong.is_empty(), "{} of {asked} differ:\n{}", wrong.len(), wrong.join("\n"));
}

/// A network with proxies before the fake server. The port says which: 3128 speaks HTTP, 3129 HTTP over TLS, 1080 SOCKS 5.
pub(crate) struct Proxied {
    others: Arc<Others>,
    variables: Vec<&'static str>,
    /// `direct HOST:PORT`, or what a proxy was told, per connection.
    seen: Arc<Mutex<Vec<String>>>,
}

impl Proxied {
    pub(crate) fn new(others: &Arc<Others>, variables: &[&'static str]) -> Arc<Proxied> {
        Arc::new(Proxied { others: Arc::clone(others), variables: variables.to_vec(), seen: Arc::default() })
    }

    pub(crate) fn seen(&self) -> String {
        self.seen.lock().join("; ")
    }

    async fn get(self: &Arc<Self>, url: &str, route: Route) -> Result<Bytes, String> {
        let login = Arc::new(Login { authorization: Some("Bearer x".to_owned()), ..Login::default() });
        let peer = Peer { ca_bundle: self.others.authority.clone().into(), route, login, ..Peer::default() };
        let request = Request::get(url).body(Bytes::new()).unwrap();
        let outgoing = Outgoing::new(self.clone());
        let answer = outgoing.send(&*self.others.clock, &peer, request, Duration::from_secs(1)).await;
        answer.map(http::Response::into_body).map_err(|error| error.to_string())
    }
}

impl Network for Proxied {
    fn connect(&self, host: &str, port: u16) -> BoxFuture<'static, io::Result<Box<dyn Stream>>> {
        let (others, seen) = (Arc::clone(&self.others), Arc::clone(&self.seen));
        if ![3128, 3129, 1080].contains(&port) {
            seen.lock().push(format!("direct {host}:{port}"));
            return Way(others).connect(host, port);
        }
        Box::pin(async move {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            let near = TcpStream::connect(listener.local_addr()?).await?;
            let (far, _) = listener.accept().await?;
            tokio::spawn(mock_proxy(Box::new(far), port, others, seen));
            Ok(Box::new(near) as Box<dyn Stream>)
        })
    }

    fn system_roots(&self) -> Vec<CertificateDer<'static>> {
        Vec::new()
    }

    fn proxies(&self) -> Proxies {
        proxies(self.variables.iter().copied())
    }
}

/// Notes what it is told, and leads every tunnel to the fake server.
async fn mock_proxy(
    mut client: Box<dyn Stream>,
    port: u16,
    others: Arc<Others>,
    seen: Arc<Mutex<Vec<String>>>,
) -> io::Result<()> {
    if port == 3129 {
        client = Box::new(others.acceptor.accept(client).await?);
    }
    let told =
        if port == 1080 { socks_request(&mut client).await? } else { http_request(&mut client).await? };
    let reply: &[u8] = match told.split(' ').next() {
        _ if told.contains("blocked") => b"HTTP/1.1 403 Not on the list\r\nContent-Length: 0\r\n\r\n",
        Some("SOCKS") => &[5, 0, 0, 1, 0, 0, 0, 0, 0, 0],
        Some("CONNECT") => b"HTTP/1.1 200 Connection established\r\n\r\n",
        _ => b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nforwarded",
    };
    seen.lock().push(told);
    client.write_all(reply).await?;
    client.flush().await?;
    let mut server = Way(others).connect("", 443).await?;
    tokio::io::copy_bidirectional(&mut client, &mut server).await.map(drop)
}

/// Method and target, and the values of all headers with credentials.
async fn http_request(client: &mut Box<dyn Stream>) -> io::Result<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(client.read_u8().await?.into());
    }
    let credentials = head.lines().filter_map(|line| Some(line.split_once("authorization: ")?.1));
    Ok(head.split(' ').take(2).chain(credentials).collect::<Vec<_>>().join(" "))
}

/// The destination, which must be a name, and the login, which must be given.
async fn socks_request(client: &mut Box<dyn Stream>) -> io::Result<String> {
    async fn text(client: &mut Box<dyn Stream>, skipped: usize) -> io::Result<String> {
        client.read_exact(&mut vec![0; skipped]).await?;
        let mut bytes = vec![0; client.read_u8().await?.into()];
        client.read_exact(&mut bytes).await?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
    text(client, 1).await?;
    client.write_all(&[5, 2]).await?;
    let (name, password) = (text(client, 1).await?, text(client, 0).await?);
    client.write_all(&[1, 0]).await?;
    let (host, port) = (text(client, 4).await?, client.read_u16().await?);
    Ok(format!("SOCKS {host}:{port} {name}:{password}"))
}

/// A server that responds with the credentials that it got.
fn echo() -> Arc<Others> {
    Others::new(|request| {
        let credentials =
            request.headers().iter().filter(|(name, _)| name.as_str().ends_with("authorization"));
        Some(http::Response::new(credentials.flat_map(|(_, value)| value.as_bytes().to_vec()).collect()))
    })
}

#[tokio::test]
async fn calls_go_through_the_proxy_of_the_environment() {
    const URL: &str = "https://others.example/a";
    const PROXY: &str = "HTTPS_PROXY=proxy.example:3128";
    let others = echo();
    for (variables, url, seen) in [
        (&[PROXY][..], URL, "CONNECT others.example:443"),
        (
            &["https_proxy=http://jane:p%40ss@proxy.example:3128"],
            URL,
            "CONNECT others.example:443 Basic amFuZTpwQHNz",
        ),
        (&["HTTPS_PROXY=https://127.0.0.1:3129"], URL, "CONNECT others.example:443"),
        (&["HTTPS_PROXY=socks5://jane:p%40ss@proxy.example"], URL, "SOCKS others.example:443 jane:p@ss"),
        (&[PROXY, "NO_PROXY=.example"], URL, "direct others.example:443"),
        (&[PROXY], "https://127.0.0.1:9443/a", "direct 127.0.0.1:9443"),
        (&["HTTP_PROXY=proxy.example:3128"], URL, "direct others.example:443"),
    ] {
        let network = Proxied::new(&others, variables);
        let answer = network.get(url, Route::Environment).await;
        assert_eq!((answer, &*network.seen()), (Ok("Bearer x".into()), seen), "{variables:?}");
    }
    let network = Proxied::new(&others, &["HTTP_PROXY=jane:p%40ss@proxy.example:3128"]);
    assert_eq!(network.get("http://others.example/a?b", Route::Environment).await, Ok("forwarded".into()));
    assert_eq!(network.seen(), "GET http://others.example/a?b Basic amFuZTpwQHNz");
}

#[tokio::test]
async fn a_proxy_is_not_bypassed_and_certificates_are_verified_through_it() {
    let others = echo();
    for (proxy, host, why) in [
        (
            "HTTPS_PROXY=jane:secret@p:1",
            "others.example",
            "proxyconnect tcp: dial tcp p:1: connect: connection refused",
        ),
        ("HTTPS_PROXY=jane:secret@p:3128", "blocked.example", r#"/": Not on the list"#),
        ("HTTPS_PROXY=p:3128", "unnamed.example", "not unnamed.example"),
        ("HTTPS_PROXY=https://unnamed.example:3129", "others.example", "not unnamed.example"),
    ] {
        let network = Proxied::new(&others, &[proxy]);
        let error = network.get(&format!("https://{host}/"), Route::Environment).await.unwrap_err();
        assert!(error.ends_with(why) && !error.contains("secret"), "{error}");
        assert!(!network.seen().contains(&format!("direct {host}")), "{}", network.seen());
    }
}

#[tokio::test]
async fn the_proxy_url_of_a_kubeconfig_overrides_the_environment() {
    let read = |proxy: &str| {
        let text = format!(
            "current-context: c\ncontexts: [{{name: c, context: {{cluster: k}}}}]\n\
             clusters: [{{name: k, cluster: {{server: 'https://127.0.0.1:9443', proxy-url: '{proxy}'}}}}]\n"
        );
        Credentials::new(&text.into(), |_| Err(String::new()))
    };
    let credentials = read("http://proxy.example:3128").unwrap();
    let (url, peer) = credentials.server().unwrap();
    let network = Proxied::new(&echo(), &["HTTPS_PROXY=p:1", "NO_PROXY=*"]);
    network.get(url, peer.route.clone()).await.unwrap();
    assert_eq!(network.seen(), "CONNECT 127.0.0.1:9443");
    assert!(read("ftp://jane:secret@p").is_err_and(|error| !error.to_string().contains("secret")));
}

async fn create(server: &Server, path: &str, object: &Value) {
    let request = Request::post(path).header("Content-Type", "application/json").extension(admin());
    let response = server.handle(&request.body(object.to_string().into()).unwrap()).await;
    assert_eq!(response.status(), 201, "{}", response.into_body().collected().await.escape_ascii());
}

#[tokio::test]
async fn a_webhook_behind_a_service_is_exempt_by_its_name_cluster_ip_or_endpoint() {
    let others = Others::new(|request| {
        let mut review: Value = serde_json::from_slice(request.body()).unwrap();
        review["response"] = json!({ "uid": review["request"].take()["uid"], "allowed": true });
        Some(world::json(&review))
    });
    for (exempt, seen) in [
        ("NO_PROXY=other.example", "CONNECT 192.0.2.8:8443"),
        ("NO_PROXY=192.0.2.0/24", "direct 192.0.2.8:8443"),
        ("NO_PROXY=10.96.0.0/12", "direct 192.0.2.8:8443"),
        ("NO_PROXY=.svc", "direct 192.0.2.8:8443"),
    ] {
        let network = Proxied::new(&others, &["HTTPS_PROXY=proxy.example:3128", exempt]);
        let server = server(&others).await.with_network(network.clone());
        let range = json!({ "metadata": { "name": "kubernetes" }, "spec": { "cidrs": ["10.96.0.0/12"] } });
        create(&server, "/apis/networking.k8s.io/v1/servicecidrs", &range).await;
        let service = json!({ "metadata": { "name": "hook" }, "spec": { "ports": [{ "port": 443 }] } });
        create(&server, "/api/v1/namespaces/default/services", &service).await;
        let slice = json!({
            "metadata": { "name": "hook", "labels": { "kubernetes.io/service-name": "hook" } },
            "addressType": "IPv4", "ports": [{ "name": "", "port": 8443 }], "endpoints": [{ "addresses": ["192.0.2.8"] }],
        });
        create(&server, "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", &slice).await;
        let bundle = BASE64_STANDARD.encode(&others.authority);
        let hook = json!({ "metadata": { "name": "h" }, "webhooks": [{
            "name": "h.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": { "service": { "namespace": "default", "name": "hook" }, "caBundle": bundle },
            "rules": [{ "apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"] }],
        }]});
        create(&server, "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations", &hook).await;
        create(&server, "/api/v1/namespaces/default/configmaps", &json!({ "metadata": { "name": "c" } }))
            .await;
        assert_eq!(network.seen(), seen, "{exempt}");
    }
}
