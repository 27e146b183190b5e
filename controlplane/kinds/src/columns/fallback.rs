//! The default table columns, for kinds without a printer.
//!
//! Source: k8s.io/apiserver `registry/rest/table.go`.

use super::cells::{created, name};
use super::{CREATED, KindPrinter, NAME, TableConvertor};

pub(super) const DEFAULT: KindPrinter =
    KindPrinter::new(("", "", ""), &[NAME, CREATED], |object, _| [name(object), created(object)].into())
        .with_convertor(TableConvertor::Fallback);
