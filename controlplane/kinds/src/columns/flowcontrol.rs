//! Table columns of `flowcontrol.apiserver.k8s.io`.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`, `pkg/apis/flowcontrol/util`.

use keelson_schema::Object;

use super::Description::{Field, Literal};
use super::cells::*;
use super::{AGE, Column, KindPrinter, NAME, Now, Row};

pub(super) const KINDS: &[&KindPrinter] = &[
    &KindPrinter::new(
        (GROUP, "v1", "FlowSchema"),
        &[
            NAME,
            Column::text(
                "PriorityLevel",
                Field("flowcontrol.v1.PriorityLevelConfigurationReference", "name"),
            ),
            Column::text("MatchingPrecedence", Field("flowcontrol.v1.FlowSchemaSpec", "matchingPrecedence")),
            Column::text(
                "DistinguisherMethod",
                Field("flowcontrol.v1.FlowSchemaSpec", "distinguisherMethod"),
            ),
            AGE,
            Column::text(
                "MissingPL",
                Literal("references a broken or non-existent PriorityLevelConfiguration"),
            ),
        ],
        flow,
    )
    .in_lists(|flows, rows| {
        // In the order in which requests are matched.
        rows.sort_by_key(|row| {
            let flow = &flows[row.object];
            (int(flow, "spec.matchingPrecedence"), str_at(flow, "metadata.name").to_owned())
        });
    }),
    &KindPrinter::new(
        (GROUP, "v1", "PriorityLevelConfiguration"),
        &[
            NAME,
            Column::text("Type", Field("flowcontrol.v1.PriorityLevelConfigurationSpec", "type")),
            Column::text(
                "NominalConcurrencyShares",
                Field("flowcontrol.v1.LimitedPriorityLevelConfiguration", "nominalConcurrencyShares"),
            ),
            Column::text("Queues", Field(QUEUING, "queues")),
            Column::text("HandSize", Field(QUEUING, "handSize")),
            Column::text("QueueLengthLimit", Field(QUEUING, "queueLengthLimit")),
            AGE,
        ],
        level,
    ),
];

const GROUP: &str = "flowcontrol.apiserver.k8s.io";
const QUEUING: &str = "flowcontrol.v1.QueuingConfiguration";

fn flow(flow: &Object, now: Now) -> Row {
    let dangling = condition(flow, "status.conditions", "Dangling");
    let method = object_at(flow, "spec.distinguisherMethod").map(|method| str_at(method, "type"));
    [
        name(flow),
        text(flow, "spec.priorityLevelConfiguration.name"),
        number(flow, "spec.matchingPrecedence"),
        string_cell(method.unwrap_or(NONE)),
        age(flow, now),
        string_cell(dangling.map_or("?", |condition| str_at(condition, "status"))),
    ]
    .into()
}

fn level(level: &Object, now: Now) -> Row {
    // Numbers, although the columns are declared as strings.
    let of = |parent: &str, field: &str| match object_at(level, parent) {
        Some(parent) => number(parent, field),
        None => string_cell(NONE),
    };
    let queuing = "spec.limited.limitResponse.queuing";
    [
        name(level),
        text(level, "spec.type"),
        of("spec.limited", "nominalConcurrencyShares"),
        of(queuing, "queues"),
        of(queuing, "handSize"),
        of(queuing, "queueLengthLimit"),
        age(level, now),
    ]
    .into()
}
