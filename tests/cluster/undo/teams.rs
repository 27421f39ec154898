//! A deleted namespace returns with its services and its accounts.
