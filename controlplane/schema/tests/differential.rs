//! The codecs against the real serializers: generated bodies of every kind, good and bad, byte for byte.
//!
//! Source: apimachinery 0.37.0 and k8s.io/api 0.37.0, run by tests/peers/codec.

use bytes::Bytes;
use keelson_schema::codec::{self, Format};
use keelson_schema::table::TypeId;
use keelson_schema::transcode::{self, Projection};
use keelson_schema::{Schema, json};

use crate::generate::{Maker, Random};
use crate::oracle;
use crate::oracle::{Answer, Case};

/// Bodies of each kind.
const BODIES: usize = 36;

/// A kind both sides know.
struct Kind {
    api_version: String,
    name: String,
    id: TypeId,
}

fn kinds(schema: Schema) -> Vec<Kind> {
    let mut found = Vec::new();
    let mut missing = Vec::new();
    for line in oracle::kinds() {
        let (api_version, name) = line.split_once(' ').expect("a version and a kind");
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        match schema.kind(group, version, name) {
            Some(id) => found.push(Kind { api_version: api_version.to_owned(), name: name.to_owned(), id }),
            None => missing.push(line),
        }
    }
    assert!(missing.is_empty(), "kinds that the table lacks: {missing:?}");
    found
}

fn ours(schema: Schema, case: &Case) -> Answer {
    let format = match case.form {
        b'j' => Format::Json,
        b'y' => Format::Yaml,
        _ => Format::Protobuf,
    };
    let decoded = match codec::decode(schema, format, &Bytes::copy_from_slice(&case.body), None, true) {
        Ok(decoded) => decoded,
        Err(error) => return Answer::Refused(error.to_string()),
    };
    let strict = if decoded.strict.is_empty() { String::new() } else { codec::strict_error(&decoded.strict) };
    let forms = [Format::Json, Format::Yaml, Format::Protobuf].map(|format| {
        match codec::supports(schema, format, decoded.id) {
            true => codec::encode(schema, format, decoded.id, &decoded.object),
            false => Vec::new(),
        }
    });
    Answer::Object { strict, forms }
}

/// The scheme names itself in one error, by a line of its source.
fn without_scheme(answer: Answer) -> Answer {
    match answer {
        Answer::Refused(text) => Answer::Refused(match text.split_once(" in scheme ") {
            Some((text, _)) => text.to_owned(),
            None => text,
        }),
        object => object,
    }
}

fn show(answer: &Answer, other: &Answer) -> String {
    match (answer, other) {
        (Answer::Object { strict, forms }, Answer::Object { strict: other_strict, forms: other_forms }) => {
            if strict != other_strict {
                return format!("strict {strict:?}");
            }
            let at = (0..3).find(|&at| forms[at] != other_forms[at]).unwrap_or(0);
            let (one, two) = (&forms[at], &other_forms[at]);
            let from = one.iter().zip(two).take_while(|(one, two)| one == two).count().saturating_sub(60);
            format!("form {at}: ..{}", one[from.min(one.len())..(from + 200).min(one.len())].escape_ascii())
        }
        (Answer::Object { .. }, _) => "an object".to_owned(),
        (Answer::Refused(text), _) => format!("error {text:?}"),
    }
}

/// Compares all cases; what the real one answered is returned for the next round.
fn compare(
    schema: Schema,
    round: &str,
    cases: &[Case],
    lenient: impl Fn(&Answer, &Answer) -> bool,
) -> Vec<Answer> {
    let answers: Vec<Answer> = oracle::ask(cases).into_iter().map(without_scheme).collect();
    let mut problems = Vec::new();
    for (case, real) in cases.iter().zip(&answers) {
        // Upstream cannot write YAML with U+007F in it, or with bytes that are not UTF-8; here they are escaped.
        if matches!(real, Answer::Refused(text) if text.starts_with("encode y: yaml: ")) {
            continue;
        }
        let found = ours(schema, case);
        if found != *real && !lenient(&found, real) {
            let body = case.body[..case.body.len().min(700)].escape_ascii();
            problems.push(format!("{body}\n  found {}\n  real  {}", show(&found, real), show(real, &found)));
        }
    }
    let refused = answers.iter().filter(|answer| matches!(answer, Answer::Refused(_))).count();
    let strict =
        answers.iter().filter(|answer| matches!(answer, Answer::Object { strict, .. } if !strict.is_empty()));
    println!("{round}: {} cases, {refused} refused, {} with strict errors", cases.len(), strict.count());
    let shown = problems.iter().take(20).cloned().collect::<Vec<_>>().join("\n");
    assert!(problems.is_empty(), "{round}: {} of {} cases differ:\n{shown}", problems.len(), cases.len());
    answers
}

#[test]
#[ignore = "stage schema"]
fn bodies_of_every_kind_are_read_and_written_as_upstream_does() {
    let schema = Schema::current();
    // Another seed looks at other bodies: KEELSON_TEST_SEED=7.
    let seed = std::env::var("KEELSON_TEST_SEED").ok().and_then(|seed| seed.parse::<u64>().ok()).unwrap_or(1);
    let mut random = Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let mut cases = Vec::new();
    for kind in kinds(schema) {
        for at in 0..BODIES {
            let wrong_one_in = [0, 60, 25, 10][at % 4];
            let mut maker = Maker { schema, random: &mut random, wrong_one_in, out: String::new() };
            maker.object(&kind.api_version, &kind.name, kind.id);
            let mut body = maker.out.into_bytes();
            if random.one_in(40) {
                damage(&mut random, &mut body);
            }
            cases.push(Case { form: b'j', body });
        }
    }
    // An int-or-string given twice, once as each: upstream keeps the string of the first beside the number of the
    // second, where only protobuf shows it.
    let residue = |found: &Answer, real: &Answer| match (found, real) {
        (Answer::Object { strict, forms }, Answer::Object { strict: real_strict, forms: real_forms }) => {
            strict == real_strict && strict.contains("duplicate field") && forms[..2] == real_forms[..2]
        }
        _ => false,
    };
    let answers = compare(schema, "json", &cases, residue);

    // Upstream's output is decoded in the other formats too, intact and corrupted.
    let (mut yaml, mut protobuf) = (Vec::new(), Vec::new());
    for (case, answer) in cases.iter().zip(answers) {
        let Answer::Object { strict, forms: [_, text, mut message] } = answer else { continue };
        let has_residue =
            || !matches!(ours(schema, case), Answer::Object { forms, .. } if forms[2] == message);
        if strict.contains("duplicate field") && has_residue() {
            continue;
        }
        yaml.push(Case { form: b'y', body: text });
        if message.is_empty() {
            continue;
        }
        if random.one_in(3) {
            damage(&mut random, &mut message);
        }
        protobuf.push(Case { form: b'p', body: message });
    }
    let total = cases.len() + yaml.len() + protobuf.len();
    compare(schema, "yaml", &yaml, |_, _| false);
    // A string that is not UTF-8 is repaired when it is read; upstream keeps its bytes and repairs what it prints.
    // Invalid raw JSON is rejected on decoding, not when it is encoded again.
    let late = |found: &Answer, real: &Answer| match (found, real) {
        (Answer::Refused(found), Answer::Refused(real)) => {
            found.starts_with("json: error calling MarshalJSON") || real.contains("\\x")
        }
        (_, Answer::Refused(_)) => false,
        (_, Answer::Object { forms, .. }) => String::from_utf8_lossy(&forms[0]).contains("\\ufffd"),
    };
    let answers = compare(schema, "protobuf", &protobuf, late);
    shown_without_a_tree(schema, &protobuf, &answers);
    assert!(total >= 20_000, "only {total} cases");
}

/// Transcoding stored bytes gives upstream's JSON.
fn shown_without_a_tree(schema: Schema, cases: &[Case], answers: &[Answer]) {
    for (case, answer) in cases.iter().zip(answers) {
        let Answer::Object { forms, .. } = answer else { continue };
        let stored = Bytes::copy_from_slice(&case.body);
        let Ok(decoded) = codec::decode(schema, Format::Protobuf, &stored, None, true) else { continue };
        let mut found = Vec::new();
        transcode::to_json(schema, decoded.id, &stored, "", Projection::Object, &mut found)
            .expect("a stored object");
        found.push(b'\n');
        let repaired = String::from_utf8_lossy(&forms[0]).replace("\\ufffd", "\u{fffd}");
        assert_eq!(String::from_utf8_lossy(&found), repaired, "{}", case.body.escape_ascii());
    }
}

/// Changes one byte, or cuts the end off.
fn damage(random: &mut Random, body: &mut Vec<u8>) {
    let at = random.below(body.len());
    match random.below(3) {
        0 => body.truncate(at),
        1 => body[at] = random.below(256) as u8,
        _ => body.insert(at, b"{}[],:\"\\ \n\xff\x00"[random.below(12)]),
    }
}

#[test]
#[ignore = "stage schema"]
fn yaml_by_hand_is_read_as_upstream_does() {
    let bodies = [
        "a: b",
        "kind: ConfigMap\napiVersion: v1\ndata:\n  a: yes\n",
        "kind: ConfigMap\napiVersion: v1\ndata:\n  a: 'yes'\n  b: \"x\\ty\"\n  c: |\n    l1\n    l2\n  d: >-\n    f1\n    f2\n",
        "kind: ConfigMap\napiVersion: v1\ndata: &x {a: b}\nbinaryData: *x\n",
        "kind: ConfigMap\napiVersion: v1\nmetadata:\n  labels: &l\n    a: b\n  annotations:\n    <<: *l\n    c: d\n",
        "kind: ConfigMap\napiVersion: v1\ndata:\n  a: b\n  a: c\n",
        "kind: ConfigMap\napiVersion: v1\nimmutable: on\ndata:\n  1: x\n  true: y\n  1.5: z\n  ~: n\n",
        "kind: ConfigMap\napiVersion: v1\nimmutable: True\n---\nkind: Secret\n",
        "---\nkind: ConfigMap\napiVersion: v1\n...\n",
        "# only a comment\n",
        "",
        "kind: Pod\napiVersion: v1\nspec:\n  terminationGracePeriodSeconds: 0x1f\n  priority: 017\n  hostname: 1\n",
        "kind: Pod\napiVersion: v1\nspec:\n  terminationGracePeriodSeconds: 1_000\n  nodeName: 2001-01-02\n",
        "kind: Pod\napiVersion: v1\nspec:\n  activeDeadlineSeconds: 1e3\n",
        "kind: Pod\napiVersion: v1\nspec:\n  activeDeadlineSeconds: .inf\n",
        "kind: Pod\napiVersion: v1\nspec:\n  nodeName: !!str 5\n  priority: !!int '5'\n",
        "kind: Pod\napiVersion: v1\nspec:\n  nodeName: !!int x\n",
        "{kind: Pod, apiVersion: v1, spec: {containers: [{name: a, image: \"b\"}]}}",
        "kind: Pod\napiVersion: v1\nspec:\n  containers:\n  - name: a\n    command: [sh, -c, 'x']\n    resources: {limits: {cpu: 100m, memory: 1e3}}\n",
        "kind: Pod\napiVersion: v1\nunknown: 1\nspec: {x: 1, x: 2}\n",
    ];
    let mut cases: Vec<Case> =
        bodies.iter().map(|body| Case { form: b'y', body: body.as_bytes().to_vec() }).collect();
    // JSON is YAML, and clients send it for server-side apply.
    let (schema, mut random) = (Schema::current(), Random(99));
    for (at, kind) in kinds(schema).iter().enumerate() {
        let mut maker =
            Maker { schema, random: &mut random, wrong_one_in: [0, 40][at % 2], out: String::new() };
        maker.object(&kind.api_version, &kind.name, kind.id);
        cases.push(Case { form: b'y', body: maker.out.into_bytes() });
    }
    compare(Schema::current(), "yaml by hand", &cases, |_, _| false);
}

#[test]
#[ignore = "stage schema"]
fn quantities_times_and_durations_are_those_of_upstream() {
    let mut random = Random(4711);
    let mut made =
        |parts: &[&[&str]]| -> String { parts.iter().map(|from| from[random.below(from.len())]).collect() };
    let digits =
        ["", "0", "1", "5", "9", "00", "10", "12", "100", "999", "1023", "1024", "1000000", "123456789012"];
    let points = ["", "", "", ".", "..", ".0", ".00"];
    let suffixes = [
        "", "n", "u", "m", "k", "M", "G", "T", "P", "E", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei", "e3", "E-3",
        "e", "e+9", "e20", "K", "mi",
    ];
    let years = ["2020", "0000", "0001", "9999", "1900", "2000", "20", "1969"];
    let days = ["-01-01", "-02-29", "-12-31", "-13-01", "-00-10", "-1-1", "-06-31", "-04-30"];
    let hours = [
        "T00:00:00",
        "T23:59:59",
        "T24:00:00",
        "T1:02:03",
        " 00:00:00",
        "T12:60:00",
        "T12:00:60",
        "t00:00:00",
        "T00:00",
    ];
    let fractions = ["", "", ".5", ".000000", ".123456", ",7", ".1234567890", ".", ".999999999"];
    let zones = ["Z", "Z", "+00:00", "-07:30", "+24:00", "+25:00", "+01:61", "z", "", "Zx", "+0100"];
    let units = ["h", "m", "s", "ms", "us", "µs", "ns", "", "d"];
    let cases: Vec<Case> = (0..12_000)
        .map(|at| {
            let body = match at % 4 {
                0 | 1 => {
                    let text =
                        made(&[&["", "", "+", "-"], &digits, &digits, &points, &digits, &digits, &suffixes]);
                    format!(
                        r#"{{"kind":"ResourceQuota","apiVersion":"v1","spec":{{"hard":{{"a":"{text}"}}}}}}"#
                    )
                }
                2 => {
                    let text = made(&[&years, &days, &hours, &fractions, &zones]);
                    let name = if text.len() % 2 == 0 { "acquireTime" } else { "renewTime" };
                    let meta = format!(r#""metadata":{{"creationTimestamp":"{text}"}}"#);
                    let spec = format!(r#""spec":{{"{name}":"{text}"}}"#);
                    let part = if at % 8 == 2 { meta } else { spec };
                    format!(r#"{{"kind":"Lease","apiVersion":"coordination.k8s.io/v1",{part}}}"#)
                }
                _ => {
                    let text = made(&[&["", "-", "+"], &digits, &points, &digits, &units, &digits, &units]);
                    format!(
                        r#"{{"kind":"NodeMetrics","apiVersion":"metrics.k8s.io/v1beta1","window":"{text}"}}"#
                    )
                }
            };
            Case { form: b'j', body: body.into_bytes() }
        })
        .collect();
    compare(Schema::current(), "quantities, times, durations", &cases, |_, _| false);
}

#[test]
#[ignore = "stage schema"]
fn damaged_json_is_refused_in_the_words_of_go() {
    let schema = Schema::current();
    let mut random = Random(77);
    let whole = br#"{"kind":"Pod","apiVersion":"v1","metadata":{"name":"x","labels":{"a":"\u00e9\n"}},"spec":{"priority":-1.5e3,"hostPID":true,"nodeName":null,"containers":[{"name":"c"}]}}"#;
    let cases: Vec<Case> = (0..3000)
        .map(|_| {
            let mut body = whole.to_vec();
            damage(&mut random, &mut body);
            Case { form: b'j', body }
        })
        .collect();
    compare(schema, "damaged json", &cases, |_, _| false);
    assert!(json::check(whole).is_ok());
}
