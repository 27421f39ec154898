//! The adapter for xDS: tokens, outages, rejections, limits and commands. gRPC and Envoy themselves run
//! from `tests/protocols/clients/xds`.

pub(crate) mod client;
mod commands;
mod streams;
