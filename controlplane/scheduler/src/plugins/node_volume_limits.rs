//! NodeVolumeLimits.
