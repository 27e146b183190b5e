//! The values of `HTTPS_PROXY` and `NO_PROXY`, and a host.
//!
//! Holds: loopback is never proxied; a further entry in `NO_PROXY` never sends more through the proxy; the password is not shown.

use keelson_apiserver::outgoing::Proxies;

use crate::input::noises;
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "proxy-settings",
    rule: "loopback is never proxied, and an exemption holds whatever stands beside it",
    seeds,
    run,
    input_bytes_max: 512,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

fn seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "http://jane:p%40ss@proxy.example:3128\n.example, 010.0.0.0/08,[2001:db8::7]:443\na.example",
        "socks5://[2001:db8::1]\n::ffff:192.0.2.0/120,*.svc:443\n192.0.2.7",
        "proxy.example\n*\n2001:db8::7%eth0",
    ];
    seeds.into_iter().map(Vec::from).chain(noises()).collect()
}

fn read(proxy: &str, exempt: &str) -> Proxies {
    // An empty `NO_PROXY` falls back to `no_proxy`.
    let value = |name: &str| if name.eq_ignore_ascii_case("NO_PROXY") { exempt } else { proxy };
    Proxies::from_environment(|name| Some(value(name).to_owned()))
}

fn run(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let mut lines = text.splitn(3, '\n');
    let [proxy, exempt, host] = std::array::from_fn(|_| lines.next().unwrap_or_default());
    let proxies = read(proxy, exempt);
    for local in ["localhost", "127.0.0.1", "::1"] {
        assert_eq!(proxies.select(true, local, 443), None);
    }
    let more = read(proxy, &format!("{exempt},a.example"));
    assert_eq!(more.select(true, "a.example", 443), None);
    assert!(proxies.select(true, host, 443).is_some() || more.select(true, host, 443).is_none());
    let with_login = read("http://jane:Xq7CANARYx@proxy.example", exempt);
    assert!(!format!("{with_login:?}").contains("CANARY"));
}
