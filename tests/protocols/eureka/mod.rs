//! The adapter for Eureka.
