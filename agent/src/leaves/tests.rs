//! Tests of leaves, on virtual time.
