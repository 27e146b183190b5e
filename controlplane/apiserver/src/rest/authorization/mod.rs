//! Permissions that depend on an object's content, for kinds whose strategy has an `ExtraAuthorization`.

mod resource_claims;
mod signer;
