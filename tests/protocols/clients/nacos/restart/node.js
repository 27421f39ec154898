// An application with the package nacos.
'use strict';

const clusterClient = require('cluster-client');
const { NacosConfigClient, NacosNamingClient } = require('nacos');

const { AGENT, NAME, TOKEN } = process.env;
const logger = { debug() {}, info() {}, warn: console.warn, error: console.error };
const login = { username: 'any', password: TOKEN };

async function main() {
  const naming = new NacosNamingClient({ logger, serverList: `${AGENT}:8848`, ...login });
  await naming.ready();
  await naming.registerInstance(NAME, { ip: '192.0.2.1', port: 80 });
  naming.subscribe('backend', hosts => hosts.forEach(host => console.log(`service ${host.port}`)));

  // Applications with the same local port would share one connection.
  const port = 7770 + Number(AGENT.split('.')[3]);
  const cluster = (client, options) => clusterClient(client, { ...options, port });
  const files = new NacosConfigClient({ serverAddr: `${AGENT}:8848`, cluster, ...login });
  files.on('error', error => console.error(error.message));
  const file = { dataId: 'application.properties', group: 'shop' };
  files.subscribe(file, content => console.log(content.replace('round=', 'file ')));
}

main();
