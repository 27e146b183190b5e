//! Makes objects of a type: most fields sensible, some of them missing, empty, too large, unknown, twice or wrong.
//!
//! # Invariants
//! - One seed makes one text.

use keelson_schema::special::Special;
use keelson_schema::table::{Schema, Shape, ShapeId, TypeId};

/// Pseudo-random numbers: xorshift.
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, limit: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        ((self.0 >> 11) as usize) % limit.max(1)
    }

    pub(crate) fn one_in(&mut self, limit: usize) -> bool {
        self.below(limit) == 0
    }

    fn pick<'a>(&mut self, from: &[&'a str]) -> &'a str {
        from[self.below(from.len())]
    }
}

const STRINGS: [&str; 34] = [
    "",
    "a",
    "name",
    "true",
    "1",
    "1.5",
    "null",
    "~",
    "yes",
    "x: y",
    "- a",
    "#c",
    "a #b",
    "it's",
    "<&>",
    "\\u2028x",
    "l1\\nl2",
    "l1\\nl2\\n",
    "\\n",
    " lead",
    "trail ",
    "tab\\tx",
    "q\\\"q",
    "\\u0000",
    "\\ud83d",
    "😀",
    "é",
    "[a]",
    "a,b",
    "2001-01-02",
    "1:20",
    "0x1F",
    "a long text with many words that does not fit into one line of eighty characters, so that it has to be folded",
    "long text, with 'quotes': and colons, also much longer than a line of eighty characters can hold without fold",
];
const NUMBERS: [&str; 16] = [
    "0",
    "1",
    "-1",
    "7",
    "80",
    "2147483647",
    "-2147483648",
    "9223372036854775807",
    "-9223372036854775808",
    "-0",
    "300",
    "65535",
    "123456789",
    "1000000",
    "4294967295",
    "1099511627776",
];
const FLOATS: [&str; 10] = ["0", "1", "1.5", "-0.0", "0.1", "1e21", "1e-7", "123456789.125", "1e5", "100"];
const WRONG: [&str; 16] = [
    "null",
    "\"x\"",
    "1",
    "1.5",
    "-1",
    "true",
    "false",
    "[]",
    "{}",
    "1e3",
    "9999999999",
    "18446744073709551616",
    "[1,\"a\",null]",
    "{\"a\":{\"b\":[1]}}",
    "1e400",
    "\"\"",
];
const QUANTITIES: [&str; 26] = [
    "0",
    "1",
    "100m",
    "1000m",
    "1Gi",
    "1024Ki",
    "0.5Gi",
    "1.5",
    "12e6",
    "1e2",
    "1E3",
    "1000000",
    "-5",
    "0.0000000001",
    "100Ei",
    "1000E",
    "0.1Ki",
    "+1",
    "1.",
    ".5",
    "1500M",
    "007",
    "1e-3",
    "123456789012345678901234567890",
    "1n",
    "3.14159k",
];
const BAD_QUANTITIES: [&str; 8] = ["", "x", "1 Gi", "1gi", "1e", "--1", "1.2.3", "1KI"];
const TIMES: [&str; 8] = [
    "2008-01-01T01:01:01Z",
    "1970-01-01T00:00:00Z",
    "2020-02-29T23:59:59+02:00",
    "0001-01-01T00:00:00Z",
    "9999-12-31T23:59:59Z",
    "2021-06-01T1:02:03Z",
    "2021-06-01T01:02:03.999Z",
    "1969-12-31T23:59:59Z",
];
const BAD_TIMES: [&str; 6] =
    ["", "x", "2021-13-01T00:00:00Z", "2021-02-30T00:00:00Z", "2021-01-01", "2021-01-01T00:00:00Zx"];
const MICRO_TIMES: [&str; 4] = [
    "2008-01-01T01:01:01.000000Z",
    "1970-01-01T00:00:00.000001Z",
    "2020-02-29T23:59:59.123456+02:00",
    "0001-01-01T00:00:00.000000Z",
];
const DURATIONS: [&str; 8] =
    ["0s", "1h", "1.5h", "-90s", "1500us", "1ns", "2562047h47m16.854775807s", "1h0m0.5s"];
const BASE64: [&str; 7] = ["", "AA==", "aGVsbG8=", "AAECAw==", "aGVs\\nbG8=", "/+8=", "aGVsbG8h"];
const BAD_BASE64: [&str; 6] = ["a", "a===", "!!!!", "aGVsbG8", "aGV=bG8=", "AA=A"];
const RAW: [&str; 7] = [
    "{}",
    "{ \"b\" : [1, 2.50, {\"x\": null}] , \"a\":\"<\" }",
    "1",
    "\"s\"",
    "[ ]",
    "true",
    "{\"f:metadata\":{\"f:labels\":{}}}",
];
const KEYS: [&str; 10] = ["a", "b", "app.kubernetes.io/name", "a10", "a9", "", "<", "é", "B", "true"];

/// Makes the JSON of one object.
pub(crate) struct Maker<'a> {
    pub(crate) schema: Schema,
    pub(crate) random: &'a mut Random,
    /// One value in so many is wrong; none if zero.
    pub(crate) wrong_one_in: usize,
    pub(crate) out: String,
}

impl Maker<'_> {
    /// A whole object, with its kind.
    pub(crate) fn object(&mut self, api_version: &str, kind: &str, id: TypeId) {
        self.structure(id, 0, &format!("\"kind\":\"{kind}\",\"apiVersion\":\"{api_version}\""));
    }

    fn is_wrong(&mut self) -> bool {
        self.wrong_one_in > 0 && self.random.one_in(self.wrong_one_in)
    }

    fn structure(&mut self, id: TypeId, depth: usize, head: &str) {
        let fields: Vec<(&str, ShapeId)> =
            self.schema.members(id).map(|(field, _)| (field.name, field.shape)).collect();
        let likely = if depth == 0 { 2 } else { fields.len() / (6usize.saturating_sub(depth)).max(1) + 1 };
        self.out.push('{');
        self.out.push_str(head);
        let mut first = head.is_empty();
        let mut key = |maker: &mut Self, name: &str| {
            if !std::mem::take(&mut first) {
                maker.out.push(',');
            }
            maker.out.push_str(&format!("\"{name}\":"));
        };
        for (name, shape) in fields {
            if depth == 0 && matches!(name, "kind" | "apiVersion") {
                continue;
            }
            if depth > 9 || !(self.random.one_in(likely) || (depth == 0 && name == "spec")) {
                continue;
            }
            key(self, name);
            self.value(shape, depth + 1);
            if self.is_wrong() {
                // A duplicate or an unknown field.
                match self.random.below(4) {
                    0 => {
                        key(self, name);
                        self.value(shape, depth + 1);
                    }
                    1 => {
                        key(self, &name.to_uppercase());
                        self.wrong();
                    }
                    2 => {
                        key(self, "unknown<field");
                        self.wrong();
                    }
                    // Upstream's quantity forgets its number at a null, but not the text it printed it from.
                    _ if self.schema.table().shape(shape) == Shape::Special(Special::Quantity) => {}
                    _ => {
                        key(self, name);
                        self.out.push_str("null");
                    }
                }
            }
        }
        self.out.push('}');
    }

    fn wrong(&mut self) {
        let text = self.random.pick(&WRONG);
        self.out.push_str(text);
    }

    fn quoted(&mut self, text: &str) {
        self.out.push('"');
        self.out.push_str(text);
        self.out.push('"');
    }

    fn value(&mut self, id: ShapeId, depth: usize) {
        if self.is_wrong() {
            return self.wrong();
        }
        match self.schema.table().shape(id) {
            Shape::Bool => {
                let text = self.random.pick(&["true", "false"]);
                self.out.push_str(text);
            }
            Shape::Int32 | Shape::Int64 | Shape::Uint8 | Shape::Uint32 | Shape::Uint64 => {
                // Small ones mostly: an int32 refuses the large.
                let limit = if self.random.one_in(8) { NUMBERS.len() } else { 7 };
                let text = NUMBERS[self.random.below(limit)];
                self.out.push_str(text);
            }
            Shape::Float64 => {
                let text = self.random.pick(&FLOATS);
                self.out.push_str(text);
            }
            Shape::String => {
                let text = self.random.pick(&STRINGS);
                self.quoted(text);
            }
            Shape::Bytes => self.text_of(&BASE64, &BAD_BASE64),
            Shape::Any => {
                let text = self.random.pick(&WRONG);
                self.out.push_str(if text == "1e400" { "1" } else { text });
            }
            Shape::Struct(inner) => self.structure(inner, depth, ""),
            Shape::Pointer(inner) | Shape::Wrapped(inner) => self.value(inner, depth),
            Shape::List(inner) => {
                self.out.push('[');
                for at in 0..self.random.below(4) {
                    if at > 0 {
                        self.out.push(',');
                    }
                    self.value(inner, depth + 1);
                }
                self.out.push(']');
            }
            Shape::Map(inner) => {
                self.out.push('{');
                let begin = self.random.below(KEYS.len());
                for at in 0..self.random.below(4) {
                    if at > 0 {
                        self.out.push(',');
                    }
                    // The same key twice only where things may be wrong.
                    let step = if self.is_wrong() { 0 } else { at };
                    self.quoted(KEYS[(begin + step) % KEYS.len()]);
                    self.out.push(':');
                    self.value(inner, depth + 1);
                }
                self.out.push('}');
            }
            Shape::Special(special) => self.special(special, id, depth),
        }
    }

    fn text_of(&mut self, good: &[&str], bad: &[&str]) {
        let text = if self.is_wrong() { self.random.pick(bad) } else { self.random.pick(good) };
        self.quoted(text);
    }

    fn special(&mut self, special: Special, id: ShapeId, depth: usize) {
        match special {
            Special::Time => self.text_of(&TIMES, &BAD_TIMES),
            Special::MicroTime => self.text_of(&MICRO_TIMES, &BAD_TIMES),
            Special::Duration => self.text_of(&DURATIONS, &BAD_TIMES),
            Special::Quantity => match self.random.below(5) {
                0 => {
                    let text = NUMBERS[self.random.below(7)];
                    self.out.push_str(text);
                }
                _ => self.text_of(&QUANTITIES, &BAD_QUANTITIES),
            },
            Special::IntOrString => match self.random.below(2) {
                0 => {
                    let text = NUMBERS[self.random.below(7)];
                    self.out.push_str(text);
                }
                _ => self.text_of(&["50%", "http", "", "8080"], &["<"]),
            },
            Special::FieldsV1 | Special::RawExtension | Special::Json => {
                let text = self.random.pick(&RAW);
                self.out.push_str(text);
            }
            Special::SchemaOrArray | Special::SchemaOrBool | Special::SchemaOrStrings => {
                let (one, many) = self.schema.table().json_schema_shapes(id);
                match (special, self.random.below(4)) {
                    (Special::SchemaOrBool, 0) => self.out.push_str("true"),
                    (Special::SchemaOrBool, 1) => self.out.push_str("false"),
                    (Special::SchemaOrArray, 0) => self.value(many, depth + 1),
                    (Special::SchemaOrStrings, 0) => self.out.push_str("[\"a\",\"b\"]"),
                    (_, 1) => self.wrong(),
                    _ => self.value(one, depth + 1),
                }
            }
        }
    }
}
