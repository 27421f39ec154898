//! Busy keys and services do not take the past of others.
