//! The messages of version 2, as far as documents of API servers have them.
//!
//! # Invariants
//! - Paths, parameters and definitions are covered in full, since aggregated API servers supply them too.
//! - The top-level fields are only those that we write.
//!
//! Source: gnostic-models `openapiv2/OpenAPIv2.proto`.

use super::Kind::{Any, Bool, Integer, Message as One, Number, Text};
use super::Message::{List, Members, OneOf, OrBool};
use super::When::{Has, Is, Otherwise};
use super::{Member as M, Message};

pub(crate) static DOCUMENT: Message = Members(&[
    M("swagger", 1, Text),
    M("info", 2, One(&Members(&[M("title", 1, Text), M("version", 2, Text)]))),
    M("paths", 8, One(&Members(&[M("*", 2, One(&PATH))]))),
    M("definitions", 9, One(&SCHEMAS)),
    M("parameters", 10, One(&Members(&[M("*", 1, One(&PARAMETER))]))),
    M("security", 12, One(&Members(&[M("*", 1, One(&TEXTS))]))),
    M("securityDefinitions", 13, One(&Members(&[M("*", 1, One(&SECURITY))]))),
]);

static TEXTS: Message = List(Text);

static SECURITY: Message = OneOf(&[(Is("type", "apiKey"), 2, &API_KEY)]);

static API_KEY: Message =
    Members(&[M("type", 1, Text), M("name", 2, Text), M("in", 3, Text), M("description", 4, Text)]);

static PATH: Message = Members(&[
    M("$ref", 1, Text),
    M("get", 2, One(&OPERATION)),
    M("put", 3, One(&OPERATION)),
    M("post", 4, One(&OPERATION)),
    M("delete", 5, One(&OPERATION)),
    M("options", 6, One(&OPERATION)),
    M("head", 7, One(&OPERATION)),
    M("patch", 8, One(&OPERATION)),
    M("parameters", 9, One(&PARAMETER_OR_REFERENCE)),
    M("x-", 10, Any),
]);

static OPERATION: Message = Members(&[
    M("tags", 1, Text),
    M("summary", 2, Text),
    M("description", 3, Text),
    M("externalDocs", 4, One(&EXTERNAL_DOCS)),
    M("operationId", 5, Text),
    M("produces", 6, Text),
    M("consumes", 7, Text),
    M("parameters", 8, One(&PARAMETER_OR_REFERENCE)),
    M("responses", 9, One(&Members(&[M("x-", 2, Any), M("*", 1, One(&RESPONSE_OR_REFERENCE))]))),
    M("schemes", 10, Text),
    M("deprecated", 11, Bool),
    M("security", 12, One(&Members(&[M("*", 1, One(&TEXTS))]))),
    M("x-", 13, Any),
]);

static EXTERNAL_DOCS: Message = Members(&[M("description", 1, Text), M("url", 2, Text), M("x-", 3, Any)]);

static RESPONSE_OR_REFERENCE: Message = OneOf(&[(Has("$ref"), 2, &REFERENCE), (Otherwise, 1, &RESPONSE)]);

static RESPONSE: Message = Members(&[
    M("description", 1, Text),
    M("schema", 2, One(&OneOf(&[(Otherwise, 1, &SCHEMA)]))),
    M("headers", 3, One(&Members(&[M("*", 1, One(&HEADER))]))),
    M("examples", 4, One(&Members(&[M("*", 1, Any)]))),
    M("x-", 5, Any),
]);

static PARAMETER_OR_REFERENCE: Message = OneOf(&[(Has("$ref"), 2, &REFERENCE), (Otherwise, 1, &PARAMETER)]);

static REFERENCE: Message = Members(&[M("$ref", 1, Text), M("description", 2, Text)]);

static PARAMETER: Message = OneOf(&[(Is("in", "body"), 1, &BODY), (Otherwise, 2, &NO_BODY)]);

static BODY: Message = Members(&[
    M("description", 1, Text),
    M("name", 2, Text),
    M("in", 3, Text),
    M("required", 4, Bool),
    M("schema", 5, One(&SCHEMA)),
    M("x-", 6, Any),
]);

/// The parameters of headers and of paths are alike, and so are those of forms and of queries.
static NO_BODY: Message = OneOf(&[
    (Is("in", "header"), 1, &IN_PATH),
    (Is("in", "formData"), 2, &IN_QUERY),
    (Is("in", "query"), 3, &IN_QUERY),
    (Is("in", "path"), 4, &IN_PATH),
]);

/// The message of a primitive value: type and constraints, numbered consecutively from `$first`, and its own members.
macro_rules! simple {
    ($first:literal, $($own:expr),+) => {
        Members(&[
            $($own,)+
            M("type", $first, Text),
            M("format", $first + 1, Text),
            M("items", $first + 2, One(&ITEMS)),
            M("collectionFormat", $first + 3, Text),
            M("default", $first + 4, Any),
            M("maximum", $first + 5, Number),
            M("exclusiveMaximum", $first + 6, Bool),
            M("minimum", $first + 7, Number),
            M("exclusiveMinimum", $first + 8, Bool),
            M("maxLength", $first + 9, Integer),
            M("minLength", $first + 10, Integer),
            M("pattern", $first + 11, Text),
            M("maxItems", $first + 12, Integer),
            M("minItems", $first + 13, Integer),
            M("uniqueItems", $first + 14, Bool),
            M("enum", $first + 15, Any),
            M("multipleOf", $first + 16, Number),
        ])
    };
}

static IN_QUERY: Message = simple!(
    6,
    M("required", 1, Bool),
    M("in", 2, Text),
    M("description", 3, Text),
    M("name", 4, Text),
    M("allowEmptyValue", 5, Bool),
    M("x-", 23, Any)
);

static IN_PATH: Message = simple!(
    5,
    M("required", 1, Bool),
    M("in", 2, Text),
    M("description", 3, Text),
    M("name", 4, Text),
    M("x-", 22, Any)
);

static HEADER: Message = simple!(1, M("description", 18, Text), M("x-", 19, Any));

static ITEMS: Message = simple!(1, M("x-", 18, Any));

static XML: Message = Members(&[
    M("name", 1, Text),
    M("namespace", 2, Text),
    M("prefix", 3, Text),
    M("attribute", 4, Bool),
    M("wrapped", 5, Bool),
    M("x-", 6, Any),
]);

static SCHEMAS: Message = Members(&[M("*", 1, One(&SCHEMA))]);

static SCHEMA: Message = Members(&[
    M("$ref", 1, Text),
    M("format", 2, Text),
    M("title", 3, Text),
    M("description", 4, Text),
    M("default", 5, Any),
    M("multipleOf", 6, Number),
    M("maximum", 7, Number),
    M("exclusiveMaximum", 8, Bool),
    M("minimum", 9, Number),
    M("exclusiveMinimum", 10, Bool),
    M("maxLength", 11, Integer),
    M("minLength", 12, Integer),
    M("pattern", 13, Text),
    M("maxItems", 14, Integer),
    M("minItems", 15, Integer),
    M("uniqueItems", 16, Bool),
    M("maxProperties", 17, Integer),
    M("minProperties", 18, Integer),
    M("required", 19, Text),
    M("enum", 20, Any),
    M("additionalProperties", 21, One(&OrBool(&SCHEMA))),
    M("type", 22, One(&TEXTS)),
    M("items", 23, One(&List(One(&SCHEMA)))),
    M("allOf", 24, One(&SCHEMA)),
    // By name: `x-kubernetes-list-type` may be a property as well as an extension.
    M("properties", 25, One(&PROPERTIES)),
    M("discriminator", 26, Text),
    M("readOnly", 27, Bool),
    M("xml", 28, One(&XML)),
    M("externalDocs", 29, One(&EXTERNAL_DOCS)),
    M("example", 30, Any),
    M("x-", 31, Any),
]);

static PROPERTIES: Message = Members(&[M("x-", 1, One(&SCHEMA)), M("*", 1, One(&SCHEMA))]);
