//! The reader of a KubeSchedulerConfiguration.
