//! The adapter for Apollo.
