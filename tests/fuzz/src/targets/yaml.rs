//! YAML, as request bodies and files have it.
//!
//! Holds: a text is refused with a reason, or becomes valid JSON; the same text in UTF-16 gives the same; what is read as a
//! body is read as a file; the JSON, printed as YAML, reads the same; aliases do not grow without bound (CVE-2019-11253).

use keelson_schema::{json, yaml};

use crate::input::noises;
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "yaml",
    rule: "YAML is refused, or becomes the same JSON in every encoding and after being printed",
    seeds,
    run,
    input_bytes_max: 4096,
    // Aliases may expand to some 400,000 nodes, as upstream's.
    memory_bytes_max: 4 * MEMORY_BYTES_MAX,
};

fn seeds() -> Vec<Vec<u8>> {
    let bomb: String = (1..9)
        .map(|level| format!("a{level}: &a{level} [{}]\n", format!("*a{},", level - 1).repeat(9)))
        .collect();
    let texts = [
        "a:\n- b: 'one\n  two'\n  c: \"\\u00e9\\\n \\t\"\n- [2001:db8::, ? d, {e: 0x1f}]\n",
        "a: |+2\n   x\n\nb: >-\n  y\n  z\r\n? k\n: !!binary aGk=\u{2028}# c\n",
        "%YAML 1.1\n%TAG !e! tag:yaml.org,2002:\n--- &r\na: &m {b: !e!int '1'}\n<<: [*m]\n...\n---\nc\n",
        "%YAML 1.2\n---\na: &x.y [b?c]\n\t\nd: *x.y\n",
        "{\"a\": [1, -0.5e3, null, \"\\/\"]}\n{}",
        &format!("a0: &a0 x\n{bomb}"),
    ];
    let mut seeds: Vec<Vec<u8>> = texts.iter().map(|text| text.as_bytes().to_vec()).collect();
    seeds.push(in_utf_16(texts[0]));
    seeds.extend(noises());
    seeds
}

fn in_utf_16(text: &str) -> Vec<u8> {
    [0xfeff].into_iter().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect()
}

fn run(bytes: &[u8]) {
    let as_file = yaml::file_to_json(bytes);
    let body = match yaml::to_json(bytes) {
        Ok(body) => body,
        Err(error) => return assert!(!error.is_empty()),
    };
    json::check(&body.json).expect("valid JSON");
    as_file.expect("a body is a valid file");

    // Which invalid characters go unnoticed depends on the encoding.
    let is_valid =
        |sign: char| matches!(sign, '\t' | '\n' | '\r' | ' '..='~' | '\u{a0}'..='\u{d7ff}' | '\u{10000}'..);
    if let Some(text) = std::str::from_utf8(bytes).ok().filter(|text| text.chars().all(is_valid)) {
        let again = yaml::to_json(&in_utf_16(text)).expect("the same text in UTF-16");
        assert_eq!((&again.json, again.documents_left_out), (&body.json, body.documents_left_out));
    }

    // As upstream's, the printer leaves the key `<<` unquoted, and drops the sign of zero.
    let text = String::from_utf8(body.json).expect("JSON is UTF-8");
    let printed = yaml::from_json(text.as_bytes());
    if !text.contains("\"\\u003c\\u003c\":") && !text.contains("-0") && printed != text.as_bytes() {
        let again = yaml::to_json(&printed).expect("what was printed");
        assert_eq!(String::from_utf8_lossy(&again.json), text, "{}", printed.escape_ascii());
    }
}
