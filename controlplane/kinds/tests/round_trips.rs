//! Round trips of every kind through every version, and idempotence of defaulting.

use std::collections::BTreeSet;

use bytes::Bytes;
use keelson_kinds::convert::{Version, convert};
use keelson_kinds::defaults::Defaults;
use keelson_schema::codec::{self, Format};
use keelson_schema::{Object, Schema, json};

use crate::generate::{Maker, Random};

/// Data that a round trip loses, upstream too: kind, version, and the lost part.
const LOST: &[(&str, &str, &str)] = &[
    ("CustomResourceDefinition", "v1", "a version that stands beside no list of versions"),
    ("HorizontalPodAutoscaler", "v1", "targets whose type is not that of their value"),
    ("HorizontalPodAutoscaler", "v2beta1", "the same; the generation a condition is about"),
    ("HorizontalPodAutoscaler", "v2beta2", "the generation a condition is about"),
    ("Ingress", "v1beta1", "a service without name and port"),
    ("PodCertificateRequest", "v1", "the key and its proof, which stand in the request since"),
    ("ResourceSlice", "v1beta1", "a false that is no value"),
    ("StatefulSet", "v1", "a generation that is missing, and not zero"),
    ("StatefulSet", "v1beta2", "a generation that is missing, and not zero"),
];

const NOW: &str = "2026-01-02T03:04:05Z";

/// A kind in one version.
#[derive(Clone, Copy, PartialEq)]
struct VersionedKind {
    group: &'static str,
    version: &'static str,
    kind: &'static str,
}

impl VersionedKind {
    fn version(self) -> Version<'static> {
        Version { group: self.group, version: self.version }
    }

    fn text(self, schema: Schema, object: &Object) -> String {
        let id = schema.kind(self.group, self.version, self.kind).unwrap();
        let mut out = Vec::new();
        json::write_object(schema, id, object, &mut out);
        String::from_utf8(out).unwrap()
    }

    fn convert(self, schema: Schema, to: VersionedKind, object: &mut Object) -> Result<(), String> {
        convert(schema, self.kind, self.version(), to.version(), object)
    }
}

fn kept() -> Vec<VersionedKind> {
    let mut found: Vec<VersionedKind> = Vec::new();
    for resource in Schema::current().resources().filter(|resource| resource.attribute("path").is_some()) {
        let of = VersionedKind { group: resource.group, version: resource.version, kind: resource.kind };
        if !found.contains(&of) {
            found.push(of);
        }
    }
    found
}

/// Whether objects of one are objects of the other.
fn is_same_kind(one: VersionedKind, other: VersionedKind) -> bool {
    let moved = |group: &str| match group {
        "extensions" => one.kind != other.kind || other.group != "policy",
        "events.k8s.io" => other.group.is_empty(),
        _ => false,
    };
    one.kind == other.kind && (one.group == other.group || moved(one.group))
}

/// An object with its defaults, as a server holds it.
fn made(schema: Schema, of: VersionedKind, random: &mut Random) -> Option<Object> {
    let id = schema.kind(of.group, of.version, of.kind)?;
    let mut maker = Maker { schema, random, wrong_one_in: 0, out: String::new() };
    maker.object(&of.version().api_version(), of.kind, id);
    let body = Bytes::from(maker.out);
    let mut object = codec::decode(schema, Format::Json, &body, None, false).ok()?.object;
    Defaults::of(schema).apply(id, &mut object, NOW);
    of.convert(schema, of, &mut object).ok()?;
    Some(object)
}

/// An object as a client has it that reads and writes a version: some nulls are nothing there.
fn by_client(schema: Schema, of: VersionedKind, object: &Object) -> Object {
    let text = Bytes::from(of.text(schema, object));
    codec::decode(schema, Format::Json, &text, None, false).unwrap().object
}

/// Lists without items are missing ones to a version that leaves them out.
fn without_empty_lists(text: &str) -> String {
    text.replace(":[]", ":null")
}

#[test]
fn defaults_change_nothing_that_has_them() {
    let schema = Schema::current();
    let mut random = Random(1);
    for of in kept() {
        let id = schema.kind(of.group, of.version, of.kind).unwrap();
        for _ in 0..20 {
            let Some(object) = made(schema, of, &mut random) else { continue };
            let mut again = object.clone();
            Defaults::of(schema).apply(id, &mut again, "");
            of.convert(schema, of, &mut again).unwrap();
            assert_eq!(of.text(schema, &again), of.text(schema, &object), "{} {}", of.version, of.kind);
        }
    }
}

#[test]
fn versions_lose_nothing_of_each_other() {
    let schema = Schema::current();
    let mut random = Random(2);
    let (mut seen, mut wrong, mut met) = (0, Vec::new(), BTreeSet::new());
    let kept = kept();
    for &from in &kept {
        for &to in kept.iter().filter(|to| is_same_kind(from, **to) && **to != from) {
            let lost = LOST.iter().position(|(kind, version, _)| *kind == to.kind && *version == to.version);
            for _ in 0..20 {
                let Some(object) = made(schema, from, &mut random) else { continue };
                let object = by_client(schema, from, &object);
                let mut back = object.clone();
                from.convert(schema, to, &mut back).unwrap();
                back = by_client(schema, to, &back);
                to.convert(schema, from, &mut back).unwrap();
                seen += 1;
                let [found, expected] =
                    [&back, &object].map(|object| without_empty_lists(&from.text(schema, object)));
                if let (true, Some(at)) = (found != expected, lost) {
                    met.insert(at);
                } else if found != expected {
                    let at =
                        found.bytes().zip(expected.bytes()).take_while(|(one, other)| one == other).count();
                    let part = |text: &str| {
                        let part = &text.as_bytes()[at.saturating_sub(90)..text.len().min(at + 90)];
                        String::from_utf8_lossy(part).into_owned()
                    };
                    let what = format!(
                        "{}/{} {} by {}/{}",
                        from.group, from.version, from.kind, to.group, to.version
                    );
                    wrong.push(format!(
                        "{what}\n  found    {}\n  expected {}",
                        part(&found),
                        part(&expected)
                    ));
                    break;
                }
            }
        }
    }
    assert!(seen > 1000, "only {seen} round trips");
    assert!(wrong.is_empty(), "{}:\n{}", wrong.len(), wrong.join("\n"));
    assert_eq!(met.len(), LOST.len(), "some lose nothing: {met:?}");
}
