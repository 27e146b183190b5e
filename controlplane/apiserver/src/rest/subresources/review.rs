//! Create for reviews and token requests: the usual steps, but the object is evaluated instead of stored.
//!
//! Source: k8s.io/apiserver `endpoints/handlers/create.go`.

use http::StatusCode;

use crate::Refusal;
use crate::access::review::{Asked, answered};
use crate::admission::{Companions, Operation};
use crate::answer::{self, Answer, Wanted};
use crate::metadata;
use crate::request::media::Choice;
use crate::request::options::{WriteOptions, Writing};
use crate::rest::write::body::Sent;
use crate::rest::{Call, body_format};

impl Call<'_> {
    pub(in crate::rest) async fn review(&self) -> Result<Answer, Refusal> {
        let wanted = Wanted::new(self.request.headers(), self.query, Choice::Plain)?;
        body_format(self.request)?;
        let options = WriteOptions::parse(self.query);
        Self::checked_options("CreateOptions", &options.faults(Writing::Whole))?;
        let Sent { mut object, mut warnings } = self.sent(&options).await?;
        let found = metadata::of(&mut object);
        // For a subresource, the metadata is the parent's.
        if self.info.subresource.is_empty() {
            metadata::wipe(found);
        }
        metadata::settle_namespace(found, self.namespace())?;
        self.settle_owners(None, &mut object).await;
        let attempt = self.attempt(Operation::Create, options.is_dry_run())?;
        let mut along = Companions::default();
        attempt.admit(Some(&mut object), None, &mut along).await?;
        attempt.validate(Some(&object), None, &mut along).await?;
        along.tell(&mut warnings);
        let asked = Asked { server: self.server, who: self.who()?, info: self.info };
        let (object, more) = answered(&asked, object).await?;
        warnings.extend(more);
        Ok(answer::with_warnings(self.object_answer(&wanted, StatusCode::CREATED, &object), &warnings))
    }
}
