//! Bounds on the time, stack and errors that hostile objects can cause.

use std::time::Duration;

use keelson_custom::{StructuralSchema, ValidationContext, validate_crd};
use keelson_schema::{Object, Schema, Text, Value, json};

const TERMS: ValidationContext = ValidationContext {
    api_version: "example.com/v1",
    kind: "Thing",
    namespaced: false,
    scale: None,
    status_only: false,
};

fn decoded(schema: &str) -> Object {
    let current = Schema::current();
    let id = current.table().type_by_name("apiextensions.v1", "JSONSchemaProps").unwrap();
    json::decode(current, id, &schema.as_bytes().to_vec().into(), true).unwrap().object
}

fn structure(schema: &str) -> StructuralSchema {
    StructuralSchema::read(Some(&decoded(schema)), false).unwrap()
}

/// Processor time of this thread so far. Unlike the time on a clock it does not grow while other programs run.
fn processor_time() -> Duration {
    let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
    // Fields 14 and 15 of proc(5), user and system time; the second field is a name in brackets, of any characters.
    let (_, behind_name) = stat.rsplit_once(')').unwrap();
    let ticks = behind_name.split_whitespace().skip(11).take(2).map(|ticks| ticks.parse::<u64>().unwrap());
    // USER_HZ is 100 on every Linux.
    Duration::from_millis(10 * ticks.sum::<u64>())
}

/// The errors of a CRD with this schema, and the CPU time of its validation.
fn crd_errors(schema: &str) -> (Vec<String>, Duration) {
    let within = |name, value: Object| Object::from_entries(vec![(Text::fixed(name), Value::Object(value))]);
    let definition = within("spec", within("validation", within("openAPIV3Schema", decoded(schema))));
    let start = processor_time();
    let found = validate_crd(&definition, None);
    (found.iter().map(ToString::to_string).collect(), processor_time() - start)
}

fn object(spec: Value) -> Object {
    let metadata = json::decode_any(&br#"{"name":"a","resourceVersion":"1"}"#[..].into()).unwrap();
    let said = [
        ("apiVersion", Value::from("example.com/v1")),
        ("kind", Value::from("Thing")),
        ("metadata", metadata),
        ("spec", spec),
    ];
    Object::from_entries(said.into_iter().map(|(name, value)| (Text::fixed(name), value)).collect())
}

fn checked(structure: &StructuralSchema, object: &Object, old: Option<&Object>) -> Vec<String> {
    let start = processor_time();
    let found = structure.validate(object, old, &TERMS);
    let took = processor_time() - start;
    assert!(took < Duration::from_secs(20), "it took {took:?}");
    found.iter().map(ToString::to_string).collect()
}

#[test]
fn errors_of_a_long_list_are_capped() {
    let structure =
        structure(r#"{"type":"object","properties":{"spec":{"type":"array","items":{"type":"string"}}}}"#);
    let found = checked(&structure, &object(Value::List(vec![Value::Int(1); 300_000])), None);
    assert_eq!(found.len(), 10_000);
    assert_eq!(
        found[0],
        r#"spec[0]: Invalid value: "integer": spec[0] in body must be of type string: "integer""#
    );
}

#[test]
fn a_map_of_very_many_entries_is_compared_with_the_old_one_entry_by_entry() {
    let structure = structure(
        r#"{"type":"object","properties":{"spec":{"type":"object","additionalProperties":{"type":"string","maxLength":1,
        "x-kubernetes-validations":[{"rule":"self == oldSelf"}]}}}}"#,
    );
    let entries = |last: &str| {
        let entry = |at: usize| (Text::from(format!("{at:06}")), Value::from("long"));
        let mut entries: Vec<_> = (0..150_000).map(entry).collect();
        entries.push((Text::fixed("last"), Value::from(last)));
        object(Value::Object(Object::from_entries(entries)))
    };
    // Unchanged values are ratcheted.
    let found = checked(&structure, &entries("b"), Some(&entries("a")));
    assert_eq!(found, [r#"spec[last]: Invalid value: "b": failed rule: self == oldSelf"#]);
}

#[test]
fn rules_of_many_items_end_at_the_limit_of_cost() {
    let structure = structure(
        r#"{"type":"object","properties":{"spec":{"type":"array","items":{"type":"string",
        "x-kubernetes-validations":[{"rule":"self.matches('^(a|b)*c$') || self.size() > 0"}]}}}}"#,
    );
    let found = checked(
        &structure,
        &object(Value::List(vec![Value::from("ab".repeat(1000).as_str()); 30_000])),
        None,
    );
    let why = "validation failed due to running out of cost budget, no further validation rules will be run";
    assert!(found.len() == 1 && found[0].ends_with(why), "{found:?}");
}

#[test]
fn a_schema_as_deep_as_a_definition_can_be_costs_no_stack() {
    // A definition has its schemas six steps inside, and a property is two steps into a schema.
    const DEPTH: usize = 245;
    let around = |start: &str, inside: &str, end: &str| start.repeat(DEPTH) + inside + &end.repeat(DEPTH);
    let inside = r#"{"type":"string","default":"a","x-kubernetes-validations":[{"rule":"self == 'b'"}]}"#;
    let schema = around(r#"{"type":"object","properties":{"a":"#, inside, "}}");
    let rule = r#"{"x-kubernetes-validations":[{"rule":"self == self"}],"#;
    let schema = format!(r#"{{"type":"object","properties":{{"spec":{rule}{}}}}}"#, &schema[1..]);
    let (found, _) = crd_errors(&schema);
    assert!(found.len() == 1 && found[0].ends_with("failed rule: self == 'b'"), "{found:?}");
    let structure = structure(&schema);
    let spec = around(r#"{"a":"#, r#""c""#, "}");
    let mut object = object(json::decode_any(&spec.into_bytes().into()).unwrap());
    assert_eq!(structure.coerce(&mut object, false), Ok(Vec::new()));
    structure.apply_defaults(&mut object);
    structure.merge_schema();
    let found = checked(&structure, &object, None);
    assert!(found.len() == 1 && found[0].ends_with("failed rule: self == 'b'"), "{found:?}");
    // Unchanged values are ratcheted.
    assert_eq!(checked(&structure, &object, Some(&object)), Vec::<String>::new());
}

#[test]
fn a_definition_with_many_rules_and_defaults_is_checked_in_time() {
    let property = |at: usize| {
        format!(
            r#""p{at}":{{"type":"object","default":{{}},"properties":{{"a":{{"type":"string","maxLength":9,"default":"a",
            "x-kubernetes-validations":[{{"rule":"self.size() < {at} + 2"}}]}}}},"x-kubernetes-validations":[{{"rule":"has(self.a) || {at} >= 0"}}]}}"#
        )
    };
    let properties: Vec<String> = (0..500).map(property).collect();
    let rule = r#""x-kubernetes-validations":[{"rule":"has(self.p0)"}]"#;
    let (found, took) =
        crd_errors(&format!(r#"{{"type":"object","properties":{{{}}},{rule}}}"#, properties.join(",")));
    assert!(found.is_empty(), "{:?}", &found[..found.len().min(5)]);
    assert!(took < Duration::from_secs(20), "it took {took:?}");
}
