//! The only list of the protocol adapters. Their settings, flags and help texts follow from it.

use adapter::Adapter;

/// All adapters, in the order in which help texts name them.
pub(crate) static ADAPTERS: &[&dyn Adapter] = &[
    &etcd::EtcdAdapter,
    &nacos::NacosAdapter,
    &eureka::EurekaAdapter,
    &apollo::ApolloAdapter,
    &spring::SpringAdapter,
    &zookeeper::ZookeeperAdapter,
    &polaris::PolarisAdapter,
    &xds::XdsAdapter,
];
