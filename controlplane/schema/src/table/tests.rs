//! Checks the codecs' assumptions against the whole table.

use hashbrown::HashSet;

use super::*;

const MINORS: [Minor; 3] = [Minor(35), Minor(36), Minor(37)];

#[test]
fn every_number_and_every_name_of_a_minor_is_there_once() {
    let table = Table::get();
    for (minor, at) in MINORS.iter().flat_map(|&minor| (0..table.types.len()).map(move |at| (minor, at))) {
        let (schema, id) = (Schema::of(minor), TypeId(at as u16));
        let name = table.go_name(id);
        let numbers: Vec<u32> = table
            .proto_fields(id)
            .iter()
            .map(|known| &table.fields[known.field as usize])
            .filter(|field| field.since.contains(minor))
            .map(|field| field.number)
            .collect();
        assert!(numbers.is_sorted_by(|one, next| one < next), "{name} in 1.{}: {numbers:?}", minor.0);
        let mut names = HashSet::new();
        let twice: Vec<&str> =
            schema.members(id).map(|(field, _)| field.name).filter(|name| !names.insert(*name)).collect();
        assert!(twice.is_empty(), "{name} in 1.{}: {twice:?} twice", minor.0);
    }
}

#[test]
fn the_members_of_an_embedded_struct_stand_together() {
    let table = Table::get();
    for at in 0..table.types.len() {
        let id = TypeId(at as u16);
        let members = table.members(id);
        for known in table.proto_fields(id) {
            let field = &table.fields[known.field as usize];
            let (true, Shape::Struct(inner)) = (field.is_inline(), table.shape(field.shape)) else {
                assert_eq!(members[usize::from(known.member)].field, known.field, "{}", table.go_name(id));
                continue;
            };
            let embedded = table.members(inner).iter().map(|member| member.field);
            let found = members[usize::from(known.member)..].iter().map(|member| member.field);
            assert!(
                found.take(embedded.len()).eq(embedded),
                "{} in {}",
                table.go_name(inner),
                table.go_name(id)
            );
        }
    }
}

#[test]
fn kinds_are_found_by_group_version_and_name() {
    let schema = Schema::current();
    let name = |group, version, kind| schema.kind(group, version, kind).map(|id| schema.table().go_name(id));
    assert_eq!(name("", "v1", "Pod").as_deref(), Some("v1.Pod"));
    assert_eq!(name("apps", "v1", "DeploymentList").as_deref(), Some("v1.DeploymentList"));
    assert_eq!(name("apps", "v1", "DeleteOptions").as_deref(), Some("v1.DeleteOptions"));
    assert_eq!(name("", "v1", "Status").as_deref(), Some("v1.Status"));
    assert_eq!(
        name("meta.k8s.io", "v1", "PartialObjectMetadata").as_deref(),
        Some("v1.PartialObjectMetadata")
    );
    assert_eq!(name("apps", "v1", "Pod"), None);
    assert_eq!(name("apps", "v1", "Status").as_deref(), Some("v1.Status"), "it belongs to no group");
    assert_eq!(name("", "v1", "PodSpec"), None, "a struct that is no kind");
}

#[test]
fn options_belong_to_the_groups_that_exist_and_to_the_custom_one() {
    let schema = Schema::current();
    let served = |schema: Schema, group, version| schema.kind(group, version, "DeleteOptions").is_some();
    assert!(served(schema, "apps", "v1") && served(schema, "", "v1"));
    // A version with a wrong separator is one of the core group, which does not have it.
    assert!(!served(schema, "", "resource.k8s.io#v1") && !served(schema, "example.com", "v1"));
    assert!(served(schema.with_custom("example.com"), "example.com", "v7"));
    assert!(!served(schema.with_custom("example.com"), "", "v7"));
}

#[test]
fn resources_are_found_and_have_kinds_the_table_knows() {
    for schema in MINORS.map(Schema::of) {
        let pods = schema.resource("", "v1", "pods").expect("pods");
        assert_eq!((pods.kind, pods.namespaced, pods.attribute("short")), ("Pod", true, Some("po")));
        assert!(schema.resource("", "v1", "pods/status").is_some());
        for resource in schema.resources() {
            let (group, version, kind) = match resource.kind.rsplit_once('.') {
                None => (resource.group, resource.version, resource.kind),
                Some((group_version, kind)) => {
                    let (group, version) = group_version.rsplit_once('/').unwrap_or(("", group_version));
                    (if group == "core" { "" } else { group }, version, kind)
                }
            };
            let known = schema.kind(group, version, kind).is_some();
            assert!(
                known,
                "{}/{} {}: no kind {}",
                resource.group, resource.version, resource.name, resource.kind
            );
        }
    }
}

#[test]
fn go_types_are_printed_as_reflection_does() {
    let schema = Schema::current();
    let printed = |kind: &str, path: &[&str]| {
        let table = schema.table();
        let mut id = schema.kind("", "v1", kind).expect("a kind");
        let mut shape = None;
        for name in path {
            let (field, _) = schema.members(id).find(|(field, _)| field.name == *name).expect("a field");
            shape = Some(field.shape);
            if let Shape::Struct(inner) = table.shape(field.shape) {
                id = inner;
            }
        }
        table.go_type(shape.expect("a path"))
    };
    assert_eq!(printed("Pod", &["metadata", "labels"]), "map[string]string");
    assert_eq!(printed("Pod", &["spec", "containers"]), "[]v1.Container");
    assert_eq!(printed("Pod", &["spec", "priority"]), "*int32");
    assert_eq!(printed("Pod", &["spec", "restartPolicy"]), "v1.RestartPolicy");
    assert_eq!(printed("Secret", &["data"]), "map[string][]uint8");
}
