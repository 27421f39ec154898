//! Checks and compares the contents of configuration files.
