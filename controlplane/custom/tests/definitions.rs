//! Compares the validation of CRD schemas with upstream's: see `record/definitions.go`.

use std::io::Read;
use std::sync::LazyLock;

use keelson_custom::validate_crd;
use keelson_kinds::field::FieldError;
use keelson_kinds::strategy::Part;
use keelson_kinds::validate::metadata::subdomain_name;
use keelson_kinds::validate::{self, Rules};
use keelson_schema::codec::{self, Format};
use keelson_schema::{Object, Schema};
use regex::Regex;
use serde_json::Value as Json;

/// Upstream's message for a default of the wrong type: it strips unsupported formats for objects, but not for defaults. Here they
/// are stripped everywhere, and the error names the type.
const FORMATS: [&str; 2] = ["in body must be of type float: ", "in body must be of type other: "];

/// The CRD around each schema, and the lines of the generated schemas.
fn generated() -> (Json, String) {
    let packed = include_bytes!("recorded/definitions.jsonl.gz");
    let mut text = String::new();
    flate2::read::GzDecoder::new(&packed[..]).read_to_string(&mut text).unwrap();
    let (around, lines) = text.split_once('\n').unwrap();
    (serde_json::from_str(around).unwrap(), lines.to_owned())
}

/// A CRD with this schema, in its storage version.
fn definition(around: &Json, schema: &Json) -> Object {
    let mut whole = around.clone();
    whole["spec"]["validation"]["openAPIV3Schema"] = schema.clone();
    codec::decode(Schema::current(), Format::Json, &whole.to_string().into_bytes().into(), None, false)
        .unwrap()
        .object
}

fn messages(errors: &[FieldError]) -> Vec<String> {
    // The type of a value has a random name upstream.
    static TYPE: LazyLock<Regex> = LazyLock::new(|| Regex::new(r#"([^"])\bobject(\.[\w@-]+)*"#).unwrap());
    let told = |error: &FieldError| {
        let text = error.to_string();
        let text =
            if text.contains("compilation failed") { TYPE.replace_all(&text, "${1}T").into() } else { text };
        format!("{}|{text}", error.error_type.reason())
    };
    let mut texts: Vec<String> = errors.iter().map(told).collect();
    texts.sort();
    texts.dedup();
    texts
}

/// Checks the lines of a recording, and returns the numbers of equal and of skipped ones.
fn replay(around: &Json, lines: &str) -> (usize, usize) {
    let (mut equal, mut skipped, mut wrong) = (0, 0, Vec::new());
    for line in lines.lines() {
        let line: Json = serde_json::from_str(line).unwrap();
        let object = definition(around, &line["schema"]);
        let old = (!line["old"].is_null()).then(|| definition(around, &line["old"]));
        let rules = Rules::of("apiextensions.k8s.io", "CustomResourceDefinition");
        let found = match &old {
            None => validate::created(&rules, false, subdomain_name, object.clone()),
            Some(old) => validate::updated(&rules, Part::Main, false, object.clone(), old.clone()),
        };
        let theirs: Vec<&str> =
            line["errors"].as_array().into_iter().flatten().map(|text| text.as_str().unwrap()).collect();
        if theirs.iter().any(|text| FORMATS.iter().any(|format| text.contains(format))) {
            skipped += 1;
            continue;
        }
        // As in the server, defaults and rules are checked only in an otherwise valid CRD.
        let errors = if found.errors.is_empty() { validate_crd(&object, old.as_ref()) } else { found.errors };
        let ours = messages(&errors);
        if ours == theirs {
            equal += 1;
            continue;
        }
        let missing: Vec<_> = theirs.iter().filter(|text| !ours.iter().any(|ours| ours == *text)).collect();
        let more: Vec<_> = ours.iter().filter(|text| !theirs.contains(&text.as_str())).collect();
        wrong.push(format!("{}\n  missing {missing:#?}\n  more    {more:#?}", line["schema"]));
    }
    assert!(wrong.is_empty(), "{} of {equal}\n{}", wrong.len(), wrong.join("\n"));
    (equal, skipped)
}

#[test]
fn crd_errors_match_upstream() {
    let (around, lines) = generated();
    let (equal, skipped) = replay(&around, &lines);
    assert!(equal > 1000 && skipped < 5, "only {equal} cases, without {skipped}");
}

#[test]
fn schema_patterns_are_accepted_and_refused_as_in_go() {
    let (equal, _) = replay(&generated().0, include_str!("recorded/patterns.jsonl"));
    assert!(equal > 50, "only {equal} cases");
}

/// The parts of a URL have no estimated size, so upstream refuses `matches` on them in both forms, whatever `maxLength` says.
#[test]
fn rules_meet_the_budget_as_upstream_in_global_and_member_form() {
    let (equal, _) = replay(&generated().0, include_str!("recorded/forms.jsonl"));
    assert!(equal > 100, "only {equal} cases");
}
