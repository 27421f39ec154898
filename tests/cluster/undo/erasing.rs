//! Erased values leave the disks of servers and agents.
