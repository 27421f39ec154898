//! Tests with several real processes: forming a cluster, failures and restarts.

#[path = "../support/certificates.rs"]
mod certificates;
#[path = "../support/register.rs"]
mod register;
#[path = "../support/mod.rs"]
mod support;
#[path = "../support/zookeeper.rs"]
mod zookeeper_client;

mod absence;
mod appconfig;
mod archive;
mod connect;
mod coordinates;
mod crash;
mod damage;
mod data;
mod datacenters;
mod disk;
mod elections;
mod encryption;
mod events;
mod faults;
mod federation;
mod form;
mod forwarding;
mod handover;
mod large;
mod leave;
mod lock_queue;
mod logins;
mod migrating;
mod namespaces;
mod operator;
mod outage;
mod outage_large;
mod parked;
mod peers;
mod processor_waits;
mod proxy;
mod reads;
mod refuse;
mod secondary;
mod secrets;
mod snapshot;
mod storm;
mod streams;
mod survive;
mod templates;
mod tls;
mod traffic;
mod watchers;
mod without_servers;
