//! Settings of the servers' quorum, which neither etcd nor kube-apiserver has.

use crate::config::setting::{Group, Kind, Setting};

/// The group "Quorum".
pub(super) const GROUP: Group = Group {
    title: "Quorum",
    settings: &[
        Setting::new(
            "voters",
            Kind::Text,
            "",
            "Number of servers that vote. auto is 1, 3 or 5, the others being spare learners; a number replaces the 5; manual \
             changes no vote and no stored address. An even number survives no more losses than one fewer. Default: auto, or \
             manual if peer URLs or discovery are configured.",
        ),
        Setting::new(
            "voter-replace-after",
            Kind::Duration,
            "10m",
            "Time for which a voter may be absent before a spare learner takes its vote.",
        ),
        Setting::new(
            "find-servers-at",
            Kind::List,
            "",
            "Addresses of other servers, as HOST or HOST:PEER_PORT. Needed only after all servers have changed their addresses at \
             once.",
        ),
    ],
};
