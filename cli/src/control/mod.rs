//! Commands that show and control running agents.

pub(super) mod containers;
pub(super) mod event;
pub(super) mod info;
pub(super) mod keyring;
pub(super) mod maint;
pub(super) mod members;
pub(super) mod membership;
pub(super) mod monitor;
pub(super) mod rtt;
