//! Renders Go templates, without I/O.
