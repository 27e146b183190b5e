//! Replays the results of cel-go, configured as in Kubernetes, that `record/main.go` recorded.

use std::collections::BTreeMap;
use std::io::Read;

use keelson_cel::{
    AuthzCheck, CelActivation, CelAuthorizer, Decision, EnvType, Environment, Map, PER_CALL_COST_LIMIT, Type,
    Value, ValueResult, admission,
};
use keelson_schema::{Object, Schema, json};
use serde_json::Value as Json;

/// A fake authorizer: allows reads, fails on one word, and echoes the check in its reason.
#[derive(Debug)]
struct Reader;

impl CelAuthorizer for Reader {
    fn authorize(&self, asked: &AuthzCheck) -> Option<Decision> {
        let who = match &asked.service_account {
            Some((namespace, name)) => format!("system:serviceaccount:{namespace}:{name}"),
            None => "alice".to_owned(),
        };
        let path = asked.path.as_deref().unwrap_or_default();
        let words = [
            &who,
            &*asked.verb,
            path,
            &asked.group,
            &asked.resource,
            &asked.subresource,
            &asked.namespace,
            &asked.name,
        ];
        let error = (&*asked.verb == "fail").then(|| "no answer".to_owned());
        Some(Decision { allowed: &*asked.verb == "get", reason: words.join("|"), error })
    }
}

struct Inputs {
    objects: BTreeMap<&'static str, Object>,
}

impl Inputs {
    fn read() -> Inputs {
        let source = include_str!("../record/environments.go");
        let text = source.split_once("const inputs = `").unwrap().1.split_once('`').unwrap().0;
        let held: Json = serde_json::from_str(text).unwrap();
        let read = |name: &'static str, kind: &str| {
            let schema = Schema::current();
            let data = held[name].to_string().into_bytes().into();
            let object = match schema.kind("", "v1", kind) {
                Some(id) => json::decode(schema, id, &data, false).unwrap().object,
                None => json::decode_any(&data).unwrap().as_object().unwrap().clone(),
            };
            (name, object)
        };
        let mut objects = BTreeMap::from([
            read("object", "Pod"),
            read("oldObject", "Pod"),
            read("params", "ConfigMap"),
            read("namespaceObject", "Namespace"),
            read("request", ""),
        ]);
        let request = objects.get_mut("request").unwrap();
        request.set("options", keelson_schema::Value::Null);
        Inputs { objects }
    }
}

impl<'a> CelActivation<'a> for &'a Inputs {
    fn value(&self, name: &str) -> Option<Value<'a>> {
        let typed = |kind: &str| {
            let id = Schema::current().kind("", "v1", kind)?;
            Some(Value::object(id, self.objects.get(name)?))
        };
        let pods = || AuthzCheck {
            resource: "pods".into(),
            namespace: "shop".into(),
            name: "web".into(),
            ..AuthzCheck::default()
        };
        match name {
            "object" | "oldObject" => typed("Pod"),
            "params" => typed("ConfigMap"),
            "namespaceObject" => typed("Namespace"),
            "request" => Some(Value::untyped(self.objects.get(name)?)),
            "variables" => Some(Value::Map(Map::Lazy(3))),
            "authorizer" => Some(Value::authorizer(&Reader)),
            "authorizer.requestResource" => Some(Value::request_authorizer(&Reader, pods())),
            _ => None,
        }
    }

    fn variable(&self, name: &str) -> Option<ValueResult<'a>> {
        Some(Ok(match name {
            "count" => Value::Int(7),
            "names" => Value::list(vec![Value::string("a"), Value::string("b")]),
            "any" => Value::Null,
            _ => return None,
        }))
    }
}

fn environment(name: &str) -> Environment {
    let age = if name == "stored" { EnvType::StoredExpressions } else { EnvType::NewExpressions };
    let options = admission::Options { parameters: true, authorizer: true, patches: name == "patch" };
    let variables = [("count", Type::Int), ("names", Type::list(Type::String)), ("any", Type::Dyn)];
    let variables = variables.map(|(name, of)| (name.to_owned(), of));
    admission::environment(age, options).with_variables(variables)
}

/// Reasons end with numbers of selectors, which are the authorizer's business.
fn without_numbers(text: &str) -> String {
    let is_reason = text.matches('|').count() == 9;
    let mut parts = text.rsplitn(3, '|');
    if is_reason { parts.nth(2).unwrap().to_owned() + "\"" } else { text.to_owned() }
}

/// Fragments of the expressions whose results are known to differ, with the reason.
const DIFFERENT: [(&str, &str); 2] = [
    ("google.protobuf.", "messages of protobuf can be named upstream, though nothing in a policy is one"),
    ("9999999999999999999999999999999999999", "quantities have 29 digits before the point at most"),
];

/// The differences, by aspect.
fn differences(
    inputs: &Inputs,
    environment: &Environment,
    line: &Json,
) -> Vec<(&'static str, String, String)> {
    let expected = |name: &str| line[name].as_str().unwrap_or_default().to_owned();
    let number = |name: &str| line[name].as_u64().unwrap_or_default();
    let mut found = Vec::new();
    let mut compare = |aspect: &'static str, ours: String, theirs: String| {
        if ours != theirs {
            found.push((aspect, ours, theirs));
        }
    };
    let text = line["text"].as_str().unwrap();
    let checked = match environment.check(text) {
        Ok(checked) => checked,
        Err(issues) => {
            compare("issues", issues.to_string(), expected("issues"));
            return found;
        }
    };
    compare("issues", String::new(), expected("issues"));
    if !line["issues"].is_null() {
        return found;
    }
    compare("type", checked.output().to_string(), expected("type"));
    let cost = checked.cost(&());
    compare(
        "estimate",
        format!("{}..{}", cost.min, cost.max),
        format!("{}..{}", number("min"), number("max")),
    );
    let program = match checked.program(environment) {
        Ok(program) => program,
        Err(text) => {
            compare("program", text, expected("program"));
            return found;
        }
    };
    compare("program", String::new(), expected("program"));
    if !line["program"].is_null() {
        return found;
    }
    let evaluation = program.run(&inputs, PER_CALL_COST_LIMIT);
    let (ours, error) = match &evaluation.outcome {
        Ok(value) => (format!("{} {value}", value.type_name()), String::new()),
        Err(failure) => (String::new(), failure.to_string()),
    };
    compare("error", error, expected("error"));
    compare("result", ours, without_numbers(&expected("result")));
    compare("cost", evaluation.cost.to_string(), number("cost").to_string());
    found
}

/// Checks the lines of a recording.
fn replay(text: &str) {
    let inputs = Inputs::read();
    let environments: BTreeMap<&str, Environment> =
        ["new", "stored", "patch"].map(|name| (name, environment(name))).into();
    let mut told: BTreeMap<&str, (usize, String)> = BTreeMap::new();
    for line in text.lines() {
        let line: Json = serde_json::from_str(line).unwrap();
        if DIFFERENT.iter().any(|(part, _)| line["text"].as_str().unwrap().contains(part)) {
            continue;
        }
        for (aspect, ours, theirs) in
            differences(&inputs, &environments[line["env"].as_str().unwrap()], &line)
        {
            let (count, list) = told.entry(aspect).or_default();
            *count += 1;
            if *count <= 40 {
                list.push_str(&format!("{}\n  ours:   {ours}\n  theirs: {theirs}\n", line["text"]));
            }
        }
    }
    let texts: Vec<String> =
        told.iter().map(|(aspect, (count, list))| format!("== {aspect}: {count}\n{list}")).collect();
    assert!(told.is_empty(), "{}", texts.join("\n"));
}

#[test]
fn expressions_are_answered_as_upstream() {
    let mut text = String::new();
    let packed = &include_bytes!("recorded/expressions.jsonl.gz")[..];
    flate2::read::GzDecoder::new(packed).read_to_string(&mut text).unwrap();
    replay(&text);
}

#[test]
fn global_and_member_forms_cost_what_they_cost_upstream() {
    replay(include_str!("recorded/forms.jsonl"));
}

#[test]
fn matches_find_and_find_all_read_patterns_as_go() {
    replay(include_str!("recorded/patterns.jsonl"));
}
