//! Tests gossip with real agents: many at once, and agents that are killed, paused, cut off and
//! replaced.

mod cloud;
mod crowd;
mod cuts;
mod pool;
mod takeover;
