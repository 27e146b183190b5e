//! The program as `kube-apiserver`: its flags and the limits of its connections, through its port.

mod connections;
mod every_flag;
mod requests;
mod server;
mod shutdown;
mod tls;
