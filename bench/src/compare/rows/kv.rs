//! Puts, transactions and reads of single keys.

use super::{AHEAD, CPU, PATTERN, REPORTED, Row, Size, kubernetes, row};
use crate::compare::scenario::Scenario;
use crate::compare::tool::Puts;
use crate::data::Data;
use crate::figures::Metric;
use crate::pace::Pace;
use crate::workload::Kind;

pub(super) fn puts(size: Size) -> Vec<Row> {
    use Metric::{
        AboveSync, BareSync, CpuPerOperation, DiskPerOperation, LatencyP50, LatencyP99, OperationsPerS,
        SyncsPerOperation,
    };
    let put = |clients| Scenario::Work(size.work(Kind::Put, clients));
    let mut steady = size.work(Kind::Put, 100);
    steady.timing.pace = Pace::Open { rate: 5_000.0 };
    // Long enough that the first log segment is not all there is.
    steady.timing.duration = size.duration * 6;
    vec![
        row(
            "put-1",
            "put",
            "put, 1 client",
            1,
            Scenario::AboveSync(size.work(Kind::Put, 1)),
            &[
                ("T1", LatencyP50, 0.9),
                ("T22", AboveSync, 0.5),
                ("", BareSync, REPORTED),
                ("", OperationsPerS, AHEAD),
            ],
        )
        .with_goal(AboveSync, 0.25),
        row(
            "put-100",
            "put",
            "put, 100 clients",
            1,
            put(100),
            &[("T2", CpuPerOperation, CPU), ("T2", OperationsPerS, 3.0)],
        )
        .with_goal(OperationsPerS, 4.0),
        row(
            "put-1000",
            "put",
            "put, 1000 clients",
            1,
            put(1000),
            &[("T3", CpuPerOperation, CPU), ("T3", OperationsPerS, 3.0)],
        )
        .with_goal(OperationsPerS, 4.0),
        row(
            "put-1-3n",
            "put-3-nodes",
            "put, 1 client",
            3,
            put(1),
            &[("T5", LatencyP50, 0.8), ("", OperationsPerS, AHEAD)],
        ),
        row(
            "put-100-3n",
            "put-3-nodes",
            "put, 100 clients",
            3,
            put(100),
            &[("T5", OperationsPerS, 3.0), ("T5", CpuPerOperation, CPU)],
        )
        .with_goal(OperationsPerS, 4.0),
        row(
            "put-1000-3n",
            "put-3-nodes",
            "put, 1000 clients",
            3,
            put(1000),
            &[("T5", OperationsPerS, 3.0), ("T5", CpuPerOperation, CPU)],
        )
        .with_goal(OperationsPerS, 4.0),
        row(
            "put-70",
            "put-paced",
            "put at 70 % of etcd's highest rate (open loop)",
            1,
            Scenario::AtShareOfEtcd(size.work(Kind::Put, 1000), 0.7),
            &[("T6", LatencyP99, 0.5)],
        ),
        row(
            "put-bytes",
            "put-paced",
            "put, 5,000 a second (open loop): what reaches the disk",
            1,
            Scenario::Work(steady),
            &[("T16", DiskPerOperation, 1.0), ("", SyncsPerOperation, REPORTED)],
        ),
    ]
}

/// The tool takes more CPU time for a put than a server does, so the floor is on the server's CPU time.
pub(super) fn puts_by_tool(size: Size) -> Vec<Row> {
    use Metric::{CpuPerOperation, LatencyP50, LatencyP99, OperationsPerS};
    let aims = [
        ("T21", CpuPerOperation, 0.4),
        ("", OperationsPerS, REPORTED),
        ("", LatencyP50, REPORTED),
        ("", LatencyP99, REPORTED),
    ];
    let put = |id, clients, total| {
        let what = format!("etcd's benchmark: {total} puts, {clients} clients with a connection each");
        let scenario = Scenario::Tool(Puts { clients, total, shape: PATTERN });
        row(id, "benchmark-put", what, 1, scenario, &aims).with_goal(CpuPerOperation, 0.25)
    };
    vec![put("benchmark-put-100", 100, size.tool_puts[0]), put("benchmark-put-1000", 1000, size.tool_puts[1])]
}

pub(super) fn transactions(size: Size) -> Vec<Row> {
    use Metric::{CpuPerOperation, OperationsPerS};
    let txn = |kind, clients| {
        let mut options = size.work(kind, clients);
        options.shape = kubernetes(Data::Kubernetes, 10_000);
        Scenario::Work(options)
    };
    let aims = [("T4", CpuPerOperation, CPU), ("T4", OperationsPerS, AHEAD)];
    vec![
        row(
            "txn-create-100",
            "txn",
            "create of Kubernetes objects, 100 clients",
            1,
            txn(Kind::TxnCreate, 100),
            &aims,
        )
        .with_goal(OperationsPerS, 3.0),
        row(
            "txn-update-100",
            "txn",
            "guarded update of Kubernetes objects, 100 clients",
            1,
            txn(Kind::TxnUpdate, 100),
            &aims,
        )
        .with_goal(OperationsPerS, 3.0),
        row(
            "txn-update-1000",
            "txn",
            "guarded update of Kubernetes objects, 1000 clients",
            1,
            txn(Kind::TxnUpdate, 1000),
            &aims,
        )
        .with_goal(OperationsPerS, 3.0),
    ]
}

pub(super) fn reads(size: Size) -> Vec<Row> {
    use Metric::{CpuPerOperation, LatencyP50, LatencyP99, OperationsPerS, WritesBeside};
    let work = |kind, clients| Scenario::Work(size.work(kind, clients));
    let mut beside = size.work(Kind::ReadsUnderWrites, 100);
    beside.shape.value_bytes = 16 << 10;
    beside.timing.pace = Pace::Open { rate: 200.0 };
    vec![
        row(
            "range-1",
            "range",
            "linearizable read, 1 client",
            1,
            work(Kind::Range, 1),
            &[("", LatencyP50, AHEAD), ("", OperationsPerS, AHEAD)],
        ),
        row(
            "range-100",
            "range",
            "linearizable read, 100 clients",
            1,
            work(Kind::Range, 100),
            &[("", OperationsPerS, AHEAD)],
        ),
        row(
            "range-1000",
            "range",
            "linearizable read, 1000 clients",
            1,
            work(Kind::Range, 1000),
            &[("T7", OperationsPerS, 3.0), ("T7", CpuPerOperation, 1.0 / 3.0)],
        ),
        row(
            "range-serializable-1000",
            "range",
            "serializable read, 1000 clients",
            1,
            work(Kind::RangeSerializable, 1000),
            &[("", OperationsPerS, REPORTED)],
        ),
        row(
            "range-1-3n",
            "range-3-nodes",
            "linearizable read, 1 client",
            3,
            work(Kind::Range, 1),
            &[("", LatencyP50, AHEAD), ("", OperationsPerS, AHEAD)],
        ),
        row(
            "range-100-3n",
            "range-3-nodes",
            "linearizable read, 100 clients",
            3,
            work(Kind::Range, 100),
            &[("", OperationsPerS, AHEAD)],
        ),
        row(
            "range-1000-3n",
            "range-3-nodes",
            "linearizable read, 1000 clients",
            3,
            work(Kind::Range, 1000),
            &[("", OperationsPerS, AHEAD)],
        ),
        row(
            "mixed-100",
            "mixed",
            "4 reads to 1 put, 100 clients",
            1,
            work(Kind::Mixed, 100),
            &[("", OperationsPerS, REPORTED)],
        ),
        row(
            "reads-under-writes",
            "mixed",
            "200 reads a second beside 100 clients that put 16 KiB values",
            1,
            Scenario::Work(beside),
            &[("T8", LatencyP99, 0.15), ("", WritesBeside, REPORTED)],
        )
        .with_goal(LatencyP99, 0.1),
    ]
}
