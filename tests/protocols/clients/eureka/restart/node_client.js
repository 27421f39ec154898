// An application with eureka-js-client, which follows deltas.
const { Eureka } = require("eureka-js-client");

const client = new Eureka({
  instance: {
    app: process.env.NAME, hostName: "h2", ipAddr: "192.0.2.1", vipAddress: process.env.NAME,
    port: { $: 80, "@enabled": true }, leaseInfo: { renewalIntervalInSecs: 1, durationInSecs: 10 },
    dataCenterInfo: { "@class": "com.netflix.appinfo.InstanceInfo$DefaultDataCenterInfo", name: "MyOwn" },
  },
  shouldUseDelta: true,
  logger: { debug() {}, info() {}, warn() {}, error: (text) => console.error(text) },
  eureka: {
    host: process.env.AGENT, port: 8761, fetchMetadata: false, heartbeatInterval: 1000, registryFetchInterval: 1000,
  },
});
setInterval(() => {
  for (const instance of client.getInstancesByAppId("backend")) console.log(`service ${instance.port.$}`);
}, 500);
client.start();
