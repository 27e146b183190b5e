//! Create for reviews and token requests: the usual steps, but the object is evaluated instead of stored.
//!
//! Source: k8s.io/apiserver `endpoints/handlers/create.go`.

use http::StatusCode;

use crate::StatusError;
use crate::access::review::{ReviewContext, create};
use crate::admission::{Operation, TxnExtras};
use crate::metadata;
use crate::request::negotiation::ResponseKind;
use crate::request::options::{WriteKind, WriteOptions};
use crate::response::{self, ApiResponse, Negotiated};
use crate::rest::write::body::DecodedBody;
use crate::rest::{Call, body_format};

impl Call<'_> {
    pub(in crate::rest) async fn review(&self) -> Result<ApiResponse, StatusError> {
        let negotiated = Negotiated::new(self.request.headers(), self.query, ResponseKind::Plain)?;
        body_format(self.request)?;
        let options = WriteOptions::parse(self.query);
        Self::check_options("CreateOptions", &options.validate(WriteKind::CreateOrUpdate))?;
        let DecodedBody { mut object, mut warnings } = self.decode_body(&options).await?;
        let found = metadata::of(&mut object);
        // For a subresource, the metadata is the parent's.
        if self.info.subresource.is_empty() {
            metadata::wipe_system_fields(found);
        }
        metadata::ensure_namespace(found, self.namespace())?;
        self.update_managed_fields(None, &mut object).await;
        let attempt = self.admission_attributes(Operation::Create, options.is_dry_run())?;
        let mut extras = TxnExtras::default();
        attempt.admit(Some(&mut object), None, &mut extras).await?;
        attempt.validate(Some(&object), None, &mut extras).await?;
        extras.drain_warnings(&mut warnings);
        let asked = ReviewContext { server: self.server, caller: self.user()?, info: self.info };
        let (object, more) = create(&asked, object).await?;
        warnings.extend(more);
        Ok(response::with_warnings(
            self.object_response(&negotiated, StatusCode::CREATED, &object),
            &warnings,
        ))
    }
}
