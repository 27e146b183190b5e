//! The runtime of the node agent on the Container Runtime Interface.
