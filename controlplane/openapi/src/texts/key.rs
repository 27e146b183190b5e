//! The lookup keys of descriptions.

/// Letters, digits and dots of a name, so that `k8s-api.v1.HTTPHeader` and `k8s_api.v1.HttpHeader` are one.
pub(crate) fn key(name: &str) -> String {
    name.chars().filter(|sign| sign.is_alphanumeric() || *sign == '.').flat_map(char::to_lowercase).collect()
}
