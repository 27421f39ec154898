//! Decides which datacenter is the primary one, and what a secondary one takes over from it. Does no I/O.
//!
//! | module | purpose |
//! |---|---|
//! | `role` | the role of this datacenter, from the stored choice or the settings |
//! | `comparison` | the verdict on each object: copy it, delete it, or hold it back |
//! | `round` | the commands of a round of replication |
//! | `object` | the names and links of global objects, and their comparison |
//! | `status` | what this datacenter tells others about itself |
//! | `promotion` | whether and how this datacenter can be promoted |
//!
//! [`crate::leader`] runs the replication, and [`crate::endpoint`] the commands of operators.

mod comparison;
mod object;
pub(crate) mod promotion;
mod role;
mod round;
pub(crate) mod status;
#[cfg(test)]
mod tests;

pub(crate) use self::comparison::BreakPolicy;
pub(crate) use self::role::DatacenterRole;
pub(crate) use self::round::ReplicationRound;
