//! The HTTPS port of the node agent: logs, streams and metrics.
