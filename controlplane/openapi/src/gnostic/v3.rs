//! The messages of version 3, as far as our documents have them.
//!
//! Source: gnostic-models `openapiv3/OpenAPIv3.proto`.

use super::Kind::{Any, Bool, Integer, Message as One, Number, Scalar, Text};
use super::Message::{List, Members, OneOf, OrBool};
use super::When::{Has, Otherwise};
use super::{Member as M, Message};

pub(crate) static DOCUMENT: Message = Members(&[
    M("openapi", 1, Text),
    M("info", 2, One(&Members(&[M("title", 1, Text), M("version", 6, Text)]))),
    M("paths", 4, One(&Members(&[M("*", 1, One(&PATH))]))),
    M("components", 5, One(&COMPONENTS)),
]);

static COMPONENTS: Message = Members(&[
    M("schemas", 1, One(&SCHEMAS)),
    M("securitySchemes", 7, One(&Members(&[M("*", 1, One(&OneOf(&[(Otherwise, 1, &SECURITY)])))]))),
]);

static SECURITY: Message =
    Members(&[M("type", 1, Text), M("description", 2, Text), M("name", 3, Text), M("in", 4, Text)]);

static PATH: Message = Members(&[
    M("get", 4, One(&OPERATION)),
    M("put", 5, One(&OPERATION)),
    M("post", 6, One(&OPERATION)),
    M("delete", 7, One(&OPERATION)),
    M("options", 8, One(&OPERATION)),
    M("head", 9, One(&OPERATION)),
    M("patch", 10, One(&OPERATION)),
    M("parameters", 13, One(&PARAMETER)),
]);

static OPERATION: Message = Members(&[
    M("tags", 1, Text),
    M("description", 3, Text),
    M("operationId", 5, Text),
    M("parameters", 6, One(&PARAMETER)),
    M("requestBody", 7, One(&OneOf(&[(Otherwise, 1, &REQUEST)]))),
    M("responses", 8, One(&Members(&[M("*", 2, One(&OneOf(&[(Otherwise, 1, &RESPONSE)])))]))),
    M("x-", 13, Any),
]);

static REQUEST: Message = Members(&[M("content", 2, One(&CONTENT)), M("required", 3, Bool)]);

static RESPONSE: Message = Members(&[M("description", 1, Text), M("content", 3, One(&CONTENT))]);

static CONTENT: Message = Members(&[M("*", 1, One(&Members(&[M("schema", 1, One(&SCHEMA))])))]);

static PARAMETER: Message = OneOf(&[(
    Otherwise,
    1,
    &Members(&[
        M("name", 1, Text),
        M("in", 2, Text),
        M("description", 3, Text),
        M("required", 4, Bool),
        M("schema", 10, One(&SCHEMA)),
    ]),
)]);

/// Schemas by name. A property's name may begin with `x-` too.
static SCHEMAS: Message = Members(&[M("x-", 1, One(&SCHEMA)), M("*", 1, One(&SCHEMA))]);

static SCHEMA: Message = OneOf(&[(Has("$ref"), 2, &REFERENCE), (Otherwise, 1, &OWN_SCHEMA)]);

static REFERENCE: Message = Members(&[M("$ref", 1, Text)]);

static OWN_SCHEMA: Message = Members(&[
    M("nullable", 1, Bool),
    M("externalDocs", 6, One(&Members(&[M("description", 1, Text), M("url", 2, Text)]))),
    M("example", 7, Any),
    M("title", 9, Text),
    M("multipleOf", 10, Number),
    M("maximum", 11, Number),
    M("exclusiveMaximum", 12, Bool),
    M("minimum", 13, Number),
    M("exclusiveMinimum", 14, Bool),
    M("maxLength", 15, Integer),
    M("minLength", 16, Integer),
    M("pattern", 17, Text),
    M("maxItems", 18, Integer),
    M("minItems", 19, Integer),
    M("uniqueItems", 20, Bool),
    M("maxProperties", 21, Integer),
    M("minProperties", 22, Integer),
    M("required", 23, Text),
    M("enum", 24, Any),
    M("type", 25, Text),
    M("allOf", 26, One(&SCHEMA)),
    M("oneOf", 27, One(&SCHEMA)),
    M("anyOf", 28, One(&SCHEMA)),
    M("not", 29, One(&OWN_SCHEMA)),
    M("items", 30, One(&List(One(&SCHEMA)))),
    M("properties", 31, One(&SCHEMAS)),
    M("additionalProperties", 32, One(&OrBool(&SCHEMA))),
    M("default", 33, Scalar),
    M("description", 34, Text),
    M("format", 35, Text),
    M("x-", 36, Any),
]);
