//! Pod network and service proxy of a node.
