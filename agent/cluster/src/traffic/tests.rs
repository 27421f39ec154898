//! Tests of traffic rules.
