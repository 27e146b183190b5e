//! Walks an object to the nested types that have rules, so that a type's rule applies wherever the type occurs.
//!
//! # Invariants
//! - Built once per schema.
//! - A walk visits only fields that lead to a rule, parents before children.

use std::collections::{HashMap, HashSet};

use keelson_schema::table::{Shape, ShapeId, TypeId};
use keelson_schema::{Object, Schema, Value};

/// Rules by type, and the fields that lead to them.
#[derive(Debug)]
pub(crate) struct TypeWalker<R> {
    plans: HashMap<TypeId, Plan<R>>,
}

/// The work for one type.
#[derive(Debug)]
pub(crate) struct Plan<R> {
    /// The rules of the type, in order.
    pub(crate) rules: Vec<R>,
    /// Fields that lead to more rules.
    pub(crate) children: Vec<(&'static str, Edge)>,
}

/// How the structs below a field are reached.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Edge {
    /// A plain struct, which exists even if the field is missing.
    Value(TypeId),
    /// An optional struct.
    Pointer(TypeId),
    /// A list of structs.
    List(TypeId),
    /// A map of structs.
    Map(TypeId),
    /// Not structs, but a map of quantities.
    Quantities,
}

impl Edge {
    fn target(self) -> Option<TypeId> {
        match self {
            Edge::Value(id) | Edge::Pointer(id) | Edge::List(id) | Edge::Map(id) => Some(id),
            Edge::Quantities => None,
        }
    }
}

impl<R> TypeWalker<R> {
    /// Plans the walks from `roots`; `rules` gives the rules of a type. With `quantities`, resource lists are visited too.
    pub(crate) fn new(
        schema: Schema,
        roots: impl Iterator<Item = TypeId>,
        quantities: bool,
        rules: impl Fn(TypeId) -> Vec<R>,
    ) -> TypeWalker<R> {
        let mut plans = HashMap::new();
        let mut waiting: Vec<TypeId> = roots.collect();
        while let Some(id) = waiting.pop() {
            if plans.contains_key(&id) {
                continue;
            }
            let mut own = Vec::new();
            collect(schema, id, &rules, &mut own);
            let below: Vec<_> = schema
                .members(id)
                .filter_map(|(field, _)| {
                    let is_resources = field.rule("named") == Some("ResourceList");
                    let way = if is_resources { Some(Edge::Quantities) } else { reach(schema, field.shape) };
                    Some((field.name, way.filter(|way| quantities || way.target().is_some())?))
                })
                .collect();
            waiting.extend(below.iter().filter_map(|(_, reach)| reach.target()));
            plans.insert(id, Plan { rules: own, children: below });
        }
        prune(&mut plans);
        TypeWalker { plans }
    }

    /// The plan of a type; none if there is no rule in or below it.
    pub(crate) fn plan(&self, id: TypeId) -> Option<&Plan<R>> {
        self.plans.get(&id)
    }

    /// Visits each struct once for each of its rules.
    pub(crate) fn each(&self, id: TypeId, object: &mut Object, visit: &mut impl FnMut(&mut Object, &R)) {
        let Some(plan) = self.plan(id) else { return };
        plan.rules.iter().for_each(|rule| visit(object, rule));
        for &(name, reach) in &plan.children {
            match (reach, object.get_mut(name)) {
                (Edge::Value(id) | Edge::Pointer(id), Some(Value::Object(found))) => {
                    self.each(id, found, visit)
                }
                (Edge::List(id), Some(Value::List(items))) => {
                    items
                        .iter_mut()
                        .filter_map(Value::as_object_mut)
                        .for_each(|item| self.each(id, item, visit));
                }
                (Edge::Map(id), Some(Value::Object(map))) => {
                    map.values_mut()
                        .filter_map(Value::as_object_mut)
                        .for_each(|item| self.each(id, item, visit));
                }
                _ => {}
            }
        }
    }
}

/// The rules of a type and of its inlined structs.
fn collect<R>(schema: Schema, id: TypeId, rules: &impl Fn(TypeId) -> Vec<R>, into: &mut Vec<R>) {
    into.extend(rules(id));
    let table = schema.table();
    for field in table.fields(id).iter().filter(|field| field.is_inline()) {
        if let Shape::Struct(inner) = table.shape(field.shape) {
            collect(schema, inner, rules, into);
        }
    }
}

fn reach(schema: Schema, shape: ShapeId) -> Option<Edge> {
    let table = schema.table();
    let structure = |shape| match table.shape(shape) {
        Shape::Struct(id) => Some(id),
        _ => None,
    };
    match table.shape(shape) {
        Shape::Struct(id) => Some(Edge::Value(id)),
        Shape::Pointer(to) => structure(to).map(Edge::Pointer),
        Shape::List(of) => structure(of).map(Edge::List),
        Shape::Map(of) => structure(of).map(Edge::Map),
        _ => None,
    }
}

/// Drops edges that lead to no rule. Types may be recursive, so liveness spreads upwards from the rules.
fn prune<R>(plans: &mut HashMap<TypeId, Plan<R>>) {
    let leads = |reach: Edge, live: &HashSet<TypeId>| reach.target().is_none_or(|id| live.contains(&id));
    let mut live = HashSet::new();
    loop {
        let matters = |plan: &Plan<R>| {
            !plan.rules.is_empty() || plan.children.iter().any(|(_, reach)| leads(*reach, &live))
        };
        let more: Vec<_> = plans
            .iter()
            .filter(|(id, plan)| !live.contains(*id) && matters(plan))
            .map(|(id, _)| *id)
            .collect();
        if more.is_empty() {
            break;
        }
        live.extend(more);
    }
    plans.retain(|id, plan| {
        plan.children.retain(|(_, reach)| leads(*reach, &live));
        live.contains(id)
    });
}
