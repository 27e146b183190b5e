//! The program as `kube-apiserver`: its flags and the limits of its connections, through its port.

mod connections;
mod every_flag;
mod requests;
pub(crate) mod server;
mod shutdown;
mod slow_readers;
mod tls;
