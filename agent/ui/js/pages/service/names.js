/** The address of an instance, and the names under which pages show it. */

import { say } from '../../text/services.js';

/**
 * Returns where clients reach an instance: its own address, or that of its node.
 *
 * @param {ServiceInstance} instance
 */
export function addressOf({ Node, Service }) {
  if (Service.SocketPath) return Service.SocketPath;
  return hostAndPort(Service.Address || Node.Address, Service.Port);
}

/**
 * Writes an address as in a URL, which has brackets around one of IPv6.
 * @param {string} host
 * @param {number} [port]
 */
export function hostAndPort(host, port) {
  if (!port) return host;
  return `${host.includes(':') ? `[${host}]` : host}:${port}`;
}

/**
 * Returns the id of an instance. For Nacos, whose ids only repeat the address, returns that.
 *
 * @param {ServiceInstance} instance
 */
export function shortNameOf(instance) {
  return instance.Service.ID.startsWith('nacos:') ? addressOf(instance) : instance.Service.ID;
}

/**
 * Returns the name for dialogs and messages. The id is not enough, because it is unique only on its node.
 *
 * @param {ServiceInstance} instance
 */
export function nameOf(instance) {
  const { Node, Service } = instance;
  if (!hasGeneratedNode(instance)) return say.instanceOn(Service.ID, Node.Node);
  return say.instanceAt(Service.ID.startsWith('nacos:') ? Service.Service : Service.ID, addressOf(instance));
}

/**
 * Whether the name of the node is of the kind that the adapters of other protocols make from an address.
 *
 * @param {ServiceInstance} instance
 */
export function hasGeneratedNode({ Node }) {
  return Node.Node.startsWith('external-');
}
