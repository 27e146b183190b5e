//! Kinds without columns of their own.
//!
//! Owns the two columns that upstream gives to everything else.
//!
//! Source: k8s.io/apiserver `registry/rest/table.go`.

use super::cells::{created, name};
use super::{CREATED, Maker, NAME, Printed};

pub(super) const OTHERS: Printed =
    Printed::new(("", "", ""), &[NAME, CREATED], |object, _| [name(object), created(object)].into())
        .made_by(Maker::Fallback);
