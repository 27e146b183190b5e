//! The node agent as a process: containerd, network and pods.
