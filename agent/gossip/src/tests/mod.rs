//! Most tests run many instances of the protocol core in one thread with virtual time. Some use
//! real sockets on loopback.

mod behaviour;
mod channel;
mod coordinates;
mod copies;
mod detection;
mod events;
mod faults;
mod fuzz;
mod joining;
mod limits;
mod loopback;
mod members;
mod memory;
mod outsider;
mod refusals;
mod rotation;
mod seal;

use super::sim;
