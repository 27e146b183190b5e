//! Controllers at work in a cluster in memory, whose time passes only when nothing else is left to do.

mod batch;
mod faulty;
mod garbage;
mod leader;
mod local_path;
mod namespaces;
mod nodes;
mod recorded;
mod rights;
mod service_cidrs;
mod services;
mod startup;
mod workloads;
mod world;
