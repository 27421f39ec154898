/** Information about the agent, which the agent has written into `index.html`. */

const { path = '/ui/', datacenter = '', node = '', acl, lastKnown, off = '', version = '' } = document.documentElement.dataset;

export const agent = {
  /** Path of the interface, with a slash at both ends. */
  path,
  datacenter,
  /** Name of the agent's node. */
  node,
  /** Whether requests need permissions. */
  hasAcl: acl === 'on',
  /** Whether the agent answers from its last known data while no server can be reached. */
  hasLastKnown: lastKnown !== 'off',
  /** Whether it also asks other agents in that time. */
  usesPeers: lastKnown === 'peers',
  /** The sections of the navigation for what is turned off. */
  off: off.split(' '),
  version,
};
