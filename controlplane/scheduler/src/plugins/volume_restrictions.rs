//! VolumeRestrictions: a claim with the access mode `ReadWriteOncePod` serves one pod at a time.

use keelson_client::views::PersistentVolumeClaim;

/// Reason of a rejection.
pub(crate) const REASON: &str = "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod";

/// Whether a claim is for one pod alone.
pub(crate) fn is_exclusive(claim: &PersistentVolumeClaim) -> bool {
    claim.spec.access_modes.iter().any(|mode| &**mode == "ReadWriteOncePod")
}
