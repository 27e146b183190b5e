//! VolumeZone.
