//! The types that have custom marshalling upstream.
//!
//! # Invariants
//! - A module is pure: text in, canonical text out, or upstream's error text.

pub mod quantity;
pub mod time;

pub use keelson_go::duration;

/// A type with a codec of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Special {
    /// `metav1.Time`: RFC 3339 to the second.
    Time,
    /// `metav1.MicroTime`: RFC 3339 to the microsecond.
    MicroTime,
    /// `metav1.Duration`: Go's text of a duration.
    Duration,
    /// `resource.Quantity`.
    Quantity,
    /// `intstr.IntOrString`.
    IntOrString,
    /// `metav1.FieldsV1`: raw JSON.
    FieldsV1,
    /// `runtime.RawExtension`: raw JSON.
    RawExtension,
    /// apiextensions' `JSON`: raw JSON. Also `runtime.Unknown` and `metav1.GroupVersion`, which no field uses.
    Json,
    /// apiextensions' `JSONSchemaPropsOrArray`: one schema, or a list of them.
    SchemaOrArray,
    /// apiextensions' `JSONSchemaPropsOrBool`: one schema, or a boolean.
    SchemaOrBool,
    /// apiextensions' `JSONSchemaPropsOrStringArray`: one schema, or names.
    SchemaOrStrings,
}

impl Special {
    /// The special type of a Go name.
    pub fn named(name: &str) -> Option<Special> {
        Some(match name {
            "Time" => Special::Time,
            "MicroTime" => Special::MicroTime,
            "Duration" => Special::Duration,
            "Quantity" => Special::Quantity,
            "IntOrString" => Special::IntOrString,
            "FieldsV1" => Special::FieldsV1,
            "RawExtension" => Special::RawExtension,
            "JSON" | "Unknown" | "GroupVersion" => Special::Json,
            "JSONSchemaPropsOrArray" => Special::SchemaOrArray,
            "JSONSchemaPropsOrBool" => Special::SchemaOrBool,
            "JSONSchemaPropsOrStringArray" => Special::SchemaOrStrings,
            _ => return None,
        })
    }

    /// Whether it holds raw JSON.
    pub fn is_raw(self) -> bool {
        matches!(self, Special::FieldsV1 | Special::RawExtension | Special::Json)
    }
}
