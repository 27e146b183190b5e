//! An empty crate whose manifest pins, and makes cargo fetch, the sources that `controlplane/openapi/build` reads.
