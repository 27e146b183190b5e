//! Tests of reading YAML: written cases, and the answers of upstream's parser that `controlplane/schema/record` recorded.

use std::io::{BufRead, BufReader};

use base64::Engine;
use flate2::read::GzDecoder;

use super::*;
use crate::json::BASE64;
use crate::yaml::aliases::are_excessive;
use crate::yaml::decode::decode_unchecked;

const RECORDING: &[u8] = include_bytes!("../../tests/recorded/yaml.jsonl.gz");

fn check(yaml: &str, expected: &str) {
    let read = to_json(yaml.as_bytes())
        .map_or_else(|error| error, |found| String::from_utf8(found.json).expect("text"));
    assert_eq!(read, expected, "{yaml}");
}

#[test]
fn recorded_texts_are_read_as_upstream_reads_them() {
    let other =
        std::env::var_os("KEELSON_YAML_RECORDING").map(|path| std::fs::read(path).expect("a recording"));
    let (mut count, mut differences) = (0, Vec::new());
    for line in BufReader::new(GzDecoder::new(other.as_deref().unwrap_or(RECORDING))).lines() {
        let record: serde_json::Value = serde_json::from_str(&line.unwrap()).unwrap();
        let field = |name: &str| record[name].as_str().map(str::to_owned);
        let text = BASE64.decode(field("yaml").unwrap()).unwrap();
        let left_out = record["leftOut"].as_u64().map(|count| count as usize);
        // Go escapes the character that it puts for invalid bytes.
        let plain = |json: &str| json.replace("\\ufffd", "\u{fffd}");
        let expected = match field("error") {
            Some(error) => Err(error),
            None => Ok((plain(&field("json").unwrap()), field("strict"), left_out)),
        };
        let found = to_json(&text).map(|found| {
            let json = plain(std::str::from_utf8(&found.json).unwrap());
            (json, found.duplicates, left_out.and(Some(found.documents_left_out)))
        });
        if found != expected {
            differences
                .push(format!("{}\n  found    {found:?}\n  expected {expected:?}", text.escape_ascii()));
        }
        count += 1;
    }
    assert!(count >= 5000, "only {count} texts");
    let shown = differences[..differences.len().min(20)].join("\n");
    assert!(differences.is_empty(), "{} of {count} texts differ:\n{shown}", differences.len());
}

#[test]
fn a_quoted_text_may_go_on_at_the_column_of_its_key() {
    check("a:\n  b: 'one\n  two'\n", r#"{"a":{"b":"one two"}}"#);
    check("a:\n  b: \"one\ntwo\"\n", r#"{"a":{"b":"one two"}}"#);
}

#[test]
fn a_colon_before_a_bracket_belongs_to_the_text() {
    check("[2001:db8::]", r#"["2001:db8::"]"#);
    check("[a:,b]", r#"["a:","b"]"#);
}

#[test]
fn a_block_text_without_a_final_newline_gains_none() {
    check("a: |\n  x", r#"{"a":"x"}"#);
    check("a: |\n  x\n", r#"{"a":"x\n"}"#);
}

#[test]
fn utf_16_is_read_in_both_byte_orders() {
    for bytes_of in [u16::to_le_bytes, u16::to_be_bytes] {
        let text: Vec<u8> = "\u{feff}a: é\r\nb: 😀\r\n".encode_utf16().flat_map(bytes_of).collect();
        assert_eq!(to_json(&text).unwrap().json, r#"{"a":"é","b":"😀"}"#.as_bytes());
    }
    check("\u{feff}\u{feff}a: 1\nb: 2\n", r#"{"a":1,"b":2}"#);
}

#[test]
fn documents_without_content_are_not_counted_and_invalid_ones_are() {
    for (rest, expected) in [
        ("", 0),
        ("---", 0),
        ("--- # end\n\n# of all\n...\n%YAML 1.1\n---\n", 0),
        ("---\nb: 1\nc: 2\n---\n", 1),
        ("---\n# none\n--- {}\n---\nb: |\n  ---\n", 2),
        ("---\n[ @\n---\n'\n", 2),
        ("...\nb: 1\n", 1),
    ] {
        let converted = to_json(format!("a: 1\n{rest}").as_bytes()).unwrap();
        assert_eq!(
            (&converted.json[..], converted.documents_left_out),
            (&b"{\"a\":1}"[..], expected),
            "{rest:?}"
        );
    }
    for (text, expected) in [("{\"a\":1}\n{\"a\":2}\n{\"a\":3}\n", 2), ("  a: 1\nb: 2\nc: 3\n", 1)] {
        assert_eq!(to_json(text.as_bytes()).unwrap().documents_left_out, expected, "{text:?}");
    }
}

#[test]
fn files_that_only_yaml_1_2_or_json_allows_are_read_and_bodies_are_not() {
    for (text, expected) in [
        ("%YAML 1.2\n---\na: on\n", r#"{"a":true}"#),
        ("a: 'b'\n\t\nc:\n-\td\n", r#"{"a":"b","c":["d"]}"#),
        ("a: [https://é?b]\n# c\n", r#"{"a":["https://é?b"]}"#),
        ("a: &x.y {b: \"\\/\"}\n<<: *x.y\n", r#"{"a":{"b":"/"},"b":"/"}"#),
        ("\t{\"a\": \"\\/\\ud83d\\ude00\"}\n", r#"{"a":"/😀"}"#),
    ] {
        let converted = file_to_json(text.as_bytes()).expect(text);
        assert_eq!((&converted.json[..], converted.documents_left_out), (expected.as_bytes(), 0), "{text:?}");
        assert!(to_json(text.as_bytes()).is_err(), "{text:?}");
    }
    assert_eq!(file_to_json("a: [ééé?]\n---\nb: c\n".as_bytes()).unwrap().documents_left_out, 1);
    assert_eq!(
        file_to_json(b"a: [b::]").unwrap().json,
        br#"{"a":["b::"]}"#,
        "upstream's reading comes first"
    );
    assert_eq!(file_to_json(b"a: b\nc: 'd").unwrap_err(), "yaml: line 2: found unexpected end of stream");
}

/// Runs on a thread whose stack holds the deepest nesting that is allowed, even in a build without optimisation.
fn refusal_on_a_small_stack(text: String) -> Option<String> {
    let thread = std::thread::Builder::new().stack_size(4 << 20);
    let read = move || file_to_json(text.as_bytes()).err().and(to_json(text.as_bytes()).err());
    thread.spawn(read).unwrap().join().unwrap()
}

/// Merged mappings are visited last to first, so the whole chain is expanded at once; the list before it keeps the share of
/// aliases low.
#[test]
fn a_chain_of_merge_keys_is_as_limited_as_nesting() {
    let chain = |length: usize| {
        let links: String = (1..length).map(|at| format!(", &{at} {{<<: *{}}}", at - 1)).collect();
        format!("a: [{}]\n<<: [&0 {{}}{links}]\n", "0,".repeat(10_000))
    };
    assert_eq!(refusal_on_a_small_stack(chain(100)), None);
    assert_eq!(refusal_on_a_small_stack(chain(50_000)).as_deref(), Some("yaml: exceeded max depth"));
}

#[test]
fn nesting_of_every_style_is_limited() {
    for opening in ["[", "{a: ", "[a: ", "- ", "? ", "{<<: "] {
        let refusal = refusal_on_a_small_stack(opening.repeat(100_000));
        assert_eq!(refusal.as_deref(), Some("yaml: exceeded max depth"), "{opening}");
    }
    assert_eq!(refusal_on_a_small_stack(format!("{}1{}", "{a: ".repeat(499), "}".repeat(499))), None);
}

#[test]
fn reads_what_go_reads() {
    check(
        "a: yes\nb: 0x10\nc: [1, '2', ~]\n1: x\ntrue: z\n",
        r#"{"1":"x","a":true,"b":16,"c":[1,"2",null],"true":"z"}"#,
    );
    check("a: &x {b: 1}\nc: *x\nd:\n  <<: *x\n  e: 2\n", r#"{"a":{"b":1},"c":{"b":1},"d":{"b":1,"e":2}}"#);
    check("a: 1\n---\nb: 2\n", r#"{"a":1}"#);
    check("", "null");
    check("a: 2001-01-02\nb: !!str 5\nc: !!float 5", r#"{"a":"2001-01-02","b":"5","c":5}"#);
    check("a: !!int x", "yaml: cannot decode !!str `x` as a !!int");
    check("a: .inf", "json: unsupported value: +Inf");
}

#[test]
fn duplicate_keys_are_reported_with_their_lines() {
    assert_eq!(
        to_json(b"a: 1\nb: 2\na: 3\n").expect("JSON").duplicates.as_deref(),
        Some("yaml: unmarshal errors:\n  line 3: key \"a\" already set in map")
    );
}

#[test]
fn json_is_read_as_yaml_would_read_it() {
    let shortcut = |text: &str| is_common_subset(text.as_bytes()).then(|| as_json(text.as_bytes())).flatten();
    for text in [
        r#"{"b":[1,-0,1.0,1e3,"x",null,true],"a":{"<<":{"c":1}},"yes":"n\u003c\u0041\\/"}"#,
        "{\n  \"a\" : \"b: c # d\",\n  \"e\": \"\\\"\\n\"\n}",
    ] {
        let short = shortcut(text).expect("JSON that means the same as YAML");
        assert_eq!(short.json, as_yaml(&Source::new(text.as_bytes())).expect("YAML").json, "{text}");
    }
    for text in [
        r#"{"a":1,"a":2}"#,
        r#"{"a":18446744073709551615}"#,
        "{\"a\":\t1}",
        "{\"a\"\n:1}",
        r#"{"a":"\ud83d\ude00"}"#,
        r#"{"a":"\/"}"#,
        "{a: 1}",
    ] {
        assert!(shortcut(text).is_none(), "{text}");
    }
    check(r#"{"a":18446744073709551615}"#, r#"{"a":18446744073709551615}"#);
}

#[test]
fn aliases_are_bounded() {
    let mut text = "a: &a [x,x,x,x,x,x,x,x,x]\n".to_owned();
    for (one, next) in ('a'..'i').zip('b'..='i') {
        text.push_str(&format!("{next}: &{next} [{}]\n", vec![format!("*{one}"); 9].join(",")));
    }
    check(&text, "yaml: document contains excessive aliasing");
    // Forty such lines expand to more nodes than could ever be built; an earlier error is reported first.
    let bomb = |first: &str| {
        let lines =
            (1..40).map(|at| format!("a{at}: &a{at} [{}]\n", vec![format!("*a{}", at - 1); 9].join(",")));
        format!("{first}a0: &a0 [x,x,x,x,x,x,x,x,x]\n{}", lines.collect::<String>())
    };
    check(&bomb(""), "yaml: document contains excessive aliasing");
    check(&bomb("a: !!int x\n"), "yaml: cannot decode !!str `x` as a !!int");
    check(&bomb("? [a]\n: b\n"), r#"yaml: invalid map key: []interface {}{"a"}"#);
}

/// Regression: a request of 3 MB crashed the server.
#[test]
fn a_chain_of_aliases_as_long_as_the_text_costs_no_stack() {
    let chain = |end: &str| {
        let lines = (1..100_000).map(|at| format!("- &{at} [*{}]\n", at - 1));
        format!("- &0 []\n{}{end}", lines.collect::<String>())
    };
    let refused = to_json(chain("").as_bytes()).expect_err("each alias repeats all before it");
    assert_eq!(refused, "yaml: document contains excessive aliasing");
    assert!(to_json(chain("- }\n").as_bytes()).is_err(), "an error after all of them");
}

#[test]
fn alias_precheck_agrees_with_conversion() {
    // About a thousand nodes and a share of aliased ones about 0.99, on both sides of each.
    for items in (1..30).step_by(7) {
        for aliases in (0..260).step_by(50) {
            let list = vec!["x"; items].join(",");
            let again = vec!["*a"; aliases].join(",");
            let text = format!("a: &a [{list}]\nb: &b [{again}]\nc: [*b,*b,*b,*b,*b]\nd: e\n");
            let source = Source::new(text.as_bytes());
            let (document, _) = parser::first_document(&source).expect("YAML");
            assert_eq!(are_excessive(&document), decode_unchecked(&document).is_err(), "{items} {aliases}");
        }
    }
}
