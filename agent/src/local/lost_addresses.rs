//! Lost addresses.
