//! Settings for a cluster of several machines, which neither etcd nor kube-apiserver has.

use crate::config::setting::{Group, Kind, Setting};

/// The group "Joining".
pub(super) const GROUP: Group = Group {
    title: "Joining",
    settings: &[
        Setting::new(
            "peer-port",
            Kind::Text,
            "",
            "Port for the other servers, with generated certificates; 0 for any free one. Without the flag, the first start takes \
             2390 or the next free port, and later ones keep it. Giving it also lets other machines join a server on a loopback \
             address, or one whose data folder has no cluster.json yet.",
        ),
        Setting::new(
            "disable-join",
            Kind::Switch,
            "false",
            "Approve no request to join; with the flag on every server, no machine can join. At a first start it also keeps \
             the peer port closed.",
        ),
    ],
};

/// The group "Node" of `keelson server`. `keelson up` has the same settings with other help.
pub(super) const NODE: Group = Group {
    title: "Node",
    settings: &[
        Setting::new(
            "runtime",
            Kind::Choice(&["auto", "containerd", "simulated"]),
            "auto",
            "containerd makes this server a node too, and needs root; if the data folder belongs to another user, only the node \
             agent stays root. Otherwise the server runs no containers.",
        ),
        Setting::new(
            "agent-arg",
            Kind::Text,
            "",
            "A flag of `keelson agent` for that node, e.g. --agent-arg=--max-pods=50; repeat it, or separate flags by ';'.",
        ),
    ],
};
