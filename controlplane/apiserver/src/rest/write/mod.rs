//! Create, update, patch and delete.
//!
//! A write decodes its `body`, updates `managed_fields`, and passes mutating admission, the kind's `strategy`, `validation` and
//! validating admission before its `commit`.

pub(super) mod body;
pub(super) mod commit;
mod create;
pub(super) mod delete;
mod deletion;
pub(super) mod managed_fields;
pub(super) mod patch;
mod strategy;
pub(super) mod update;
mod validation;
mod version_converter;
