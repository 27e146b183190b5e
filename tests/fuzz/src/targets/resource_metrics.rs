//! A node's `/metrics/resource`, whose text whoever controls the node chooses.
//!
//! Holds: a container needs two lines of its own, and no text changes how the lines after it are read.

use keelson_resource_metrics::exposition::{Subject, parse};

use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "resource_metrics",
    rule: "any text is read, and a malformed line harms no other",
    seeds,
    run,
    input_bytes_max: 2048,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

const NODE: &str =
    "node_cpu_usage_seconds_total 1.5 1767323045000\nnode_memory_working_set_bytes 4e+03 1767323045000\n";
const CONTAINER: &str = r#"# TYPE container_cpu_usage_seconds_total counter
container_cpu_usage_seconds_total{container="app",namespace="default",pod="web"} 3 1767323045000
container_memory_working_set_bytes{container="app",id="\"\\",namespace="default",pod="web",} 2700 1767323045000
container_start_time_seconds{container="app",namespace="default",pod="web"} 1.767323045e+09
"#;

fn seeds() -> Vec<Vec<u8>> {
    vec![NODE.into(), CONTAINER.into()]
}

fn run(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    assert!(2 * parse(&text).len() <= text.lines().count());
    let node = parse(&format!("{text}\n{NODE}"))[&Subject::default()];
    assert_eq!((node.cpu_nanoseconds, node.memory_bytes), (1_500_000_000, 4000));
}
