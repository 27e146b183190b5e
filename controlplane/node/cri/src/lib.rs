//! Messages and client of the Container Runtime Interface.
