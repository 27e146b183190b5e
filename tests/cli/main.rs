//! The program as its user meets it: arguments in, output and exit code out.

mod commands;
mod day2;
mod join;
mod kube_apiserver;
mod lifecycle;
mod node;
mod program;
mod quorum;
mod refusals;
mod running;
mod scheduler;
mod secrets;
mod trust;
mod up;
