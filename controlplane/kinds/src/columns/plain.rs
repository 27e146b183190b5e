//! The default table columns, for kinds without a printer.
//!
//! Source: k8s.io/apiserver `registry/rest/table.go`.

use super::cells::{created, name};
use super::{CREATED, Maker, NAME, Printed};

pub(super) const OTHERS: Printed =
    Printed::new(("", "", ""), &[NAME, CREATED], |object, _| [name(object), created(object)].into())
        .made_by(Maker::Fallback);
