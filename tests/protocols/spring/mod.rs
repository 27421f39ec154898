//! The adapter for Spring Cloud Config.
