//! Cgroups of a node and its pods.
