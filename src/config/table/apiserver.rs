//! Settings of the API server, under kube-apiserver's names where it has them, and those of `keelson up`.
//!
//! Source: kube-apiserver 1.37 and its help.

use crate::config::setting::{Group, Kind, Setting};

/// The group "API server".
pub(super) const GROUP: Group = Group {
    title: "API server",
    settings: &[
        Setting::new("secure-port", Kind::Unsigned, "6443", "HTTPS port of the Kubernetes API."),
        Setting::new(
            "bind-address",
            Kind::Text,
            "0.0.0.0",
            "Address to listen on for the Kubernetes API; keelson up listens on 127.0.0.1 alone, and with a real \
             node on that node's address too.",
        ),
        Setting::new(
            "advertise-address",
            Kind::Text,
            "",
            "IP address to advertise to members of the cluster; by default --bind-address, or the machine's main address.",
        ),
        Setting::new(
            "cert-dir",
            Kind::Path,
            "",
            "Folder of generated certificates; by default 'certificates' in --data-dir.",
        ),
        Setting::new(
            "tls-cert-file",
            Kind::Path,
            "",
            "Serving certificate of the Kubernetes API (PEM, with its chain); by default generated in --cert-dir.",
        ),
        Setting::new("tls-private-key-file", Kind::Path, "", "Key of --tls-cert-file (PEM)."),
        Setting::new(
            "client-ca-file",
            Kind::Path,
            "",
            "CA bundle that authenticates client certificates: the common name is the user, the organizations are the groups. \
             By default the CA in --cert-dir.",
        ),
        Setting::new(
            "anonymous-auth",
            Kind::Switch,
            "true",
            "Treat requests without credentials as system:anonymous, who by default may read health and version.",
        ),
        Setting::new(
            "runtime-config",
            Kind::Text,
            "",
            "Versions that are served or not, e.g. api/beta=true,policy/v1beta1=true: group/version, group/version/resource, v1 for \
             the core group, api/all, api/ga, api/beta, api/alpha; api/removed for those that Kubernetes no longer has.",
        ),
        Setting::new(
            "service-cluster-ip-range",
            Kind::Text,
            "10.96.0.0/12",
            "CIDR from which Service cluster IPs are allocated; the first is the kubernetes Service's. For dual-stack, one CIDR \
             of each IP family, comma separated.",
        ),
        Setting::new(
            "service-node-port-range",
            Kind::Text,
            "30000-32767",
            "Range from which node ports are allocated, both ends included. Existing Services keep their ports.",
        ),
    ],
};

/// The group "Kubelets".
pub(super) const KUBELETS: Group = Group {
    title: "Kubelets",
    settings: &[
        Setting::new(
            "kubelet-certificate-authority",
            Kind::Path,
            "",
            "CA bundle that verifies the kubelets' serving certificates; without it they are not verified.",
        ),
        Setting::new(
            "kubelet-client-certificate",
            Kind::Path,
            "",
            "Client certificate for kubelets; by default the administrator's in --cert-dir.",
        ),
        Setting::new("kubelet-client-key", Kind::Path, "", "Key of --kubelet-client-certificate."),
        Setting::new(
            "kubelet-preferred-address-types",
            Kind::List,
            "Hostname,InternalDNS,InternalIP,ExternalDNS,ExternalIP",
            "Node address types for connections to kubelets, in order of preference. A name that does not resolve is skipped.",
        ),
        Setting::new("kubelet-port", Kind::Unsigned, "10250", "Kubelet port for nodes that report none."),
        Setting::new("kubelet-timeout", Kind::Duration, "5s", "Timeout of kubelet requests.")
            .inert("kube-apiserver ignores it too: log and exec streams last as long as their client stays"),
    ],
};

/// The group "Controllers, scheduler and nodes", with the name of kube-controller-manager where it has one.
pub(super) const CONTROLLERS: Group = Group {
    title: "Controllers, scheduler and nodes",
    settings: &[
        Setting::new(
            "controllers",
            Kind::List,
            "*",
            "Controllers to run: * enables all, foo enables foo, -foo disables it; empty for none. They run on the elected \
             leader. Workload, endpoint and node controllers yield to a kube-controller-manager that holds its Lease.",
        ),
        Setting::new(
            "disable-scheduler",
            Kind::Switch,
            "false",
            "Do not run the built-in scheduler. Otherwise it runs on the elected leader, unless a kube-scheduler holds the \
             Lease.",
        ),
        Setting::new(
            "scheduler-config",
            Kind::Path,
            "",
            "KubeSchedulerConfiguration file with the profiles of the built-in scheduler; give every server the same. Its \
             leaderElection and clientConnection have no effect here.",
        ),
        Setting::new(
            "disable-metrics-api",
            Kind::Switch,
            "false",
            "Do not serve metrics.k8s.io. Otherwise it is served from the nodes' own data, unless --controllers is empty or an \
             APIService delegates the group, as metrics-server's does.",
        ),
        Setting::new(
            "nodes",
            Kind::Unsigned,
            "0",
            "Number of simulated nodes; 1 for `keelson up` without a real node. No containers run: pods start, end and fail as \
             their commands and annotations say. The key nodes of the ConfigMap kube-system/simulated-nodes changes the number.",
        ),
    ],
};

/// The group "External store".
pub(super) const EXTERNAL_STORE: Group = Group {
    title: "External store",
    settings: &[
        Setting::new(
            "etcd-servers",
            Kind::Urls,
            "",
            "URLs of an external etcd v3 store (Keelson or etcd) to use instead of the embedded one.",
        ),
        Setting::new(
            "etcd-cafile",
            Kind::Path,
            "",
            "CA bundle that verifies the certificates of --etcd-servers.",
        ),
        Setting::new("etcd-certfile", Kind::Path, "", "Client certificate for --etcd-servers."),
        Setting::new("etcd-keyfile", Kind::Path, "", "Key of --etcd-certfile."),
        Setting::new("etcd-prefix", Kind::Text, "/registry", "Prefix of all object keys in the store."),
        Setting::new(
            "etcd-compaction-interval",
            Kind::Duration,
            "5m",
            "Time between compactions of --etcd-servers, and the least history that they keep. The API servers of a store take \
             turns, kube-apiserver included. 0 turns compaction off.",
        ),
        Setting::new(
            "etcd-servers-overrides",
            Kind::List,
            "",
            "A second store for Events, as /events#URL;URL. Other resources cannot be moved.",
        ),
        Setting::new(
            "etcd-healthcheck-timeout",
            Kind::Duration,
            "2s",
            "Timeout of the store's health check.",
        ),
        Setting::new(
            "etcd-readycheck-timeout",
            Kind::Duration,
            "2s",
            "Timeout of the store's readiness check.",
        ),
        Setting::new(
            "etcd-count-metric-poll-period",
            Kind::Duration,
            "1m",
            "Time between counts of the stored objects, for metrics.",
        )
        .inert("objects are counted when /metrics is read, at most once a minute"),
        Setting::new(
            "etcd-db-metric-poll-interval",
            Kind::Duration,
            "30s",
            "Time between polls of the store's size, for metrics.",
        )
        .inert("the store's size is in the store's own metrics"),
    ],
};

/// The group "First steps".
pub(super) const UP: Group = Group {
    title: "First steps",
    settings: &[
        Setting::new(
            "servers",
            Kind::Unsigned,
            "1",
            "Number of servers. Several are processes of their own behind a balancer, for trying out failures; their nodes are \
             simulated. The data folder remembers the number.",
        ),
        Setting::new(
            "no-kubeconfig",
            Kind::Switch,
            "false",
            "Leave the kubeconfig alone; the administrator's certificate is in --cert-dir.",
        ),
        Setting::new(
            "runtime",
            Kind::Choice(&["auto", "containerd", "simulated"]),
            "auto",
            "containerd runs real containers and needs root; under sudo only its node agent stays root. simulated runs none. \
             auto is containerd under sudo and without --nodes, else simulated.",
        ),
        Setting::new(
            "agent-arg",
            Kind::Text,
            "",
            "A flag of `keelson agent` for the real node, e.g. --agent-arg=--max-pods=50; repeat it, or separate flags by ';'.",
        ),
    ],
};
