//! The adapter for xDS: tokens, outages, rejections, limits and commands. gRPC and Envoy themselves run
//! from `tests/protocols/clients/xds`.

mod client;
mod commands;
mod streams;
