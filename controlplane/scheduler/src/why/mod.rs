//! The reasons why a pod waits, and the changes that would help.
