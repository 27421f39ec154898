// An application with one of the clients for Node.js. Each keeps its values current with long polls.
const { AGENT, NAME } = process.env;
const server = `http://${AGENT}:8080`;

const readers = {
  async "ctrip-apollo"() {
    const namespace = require("ctrip-apollo")({ host: server, appId: "shop" }).namespace();
    await namespace.ready();
    return () => namespace.get("round");
  },
  async "ctrip-apollo-client"() {
    const { CtripApolloClient } = require("@lvgithub/ctrip-apollo-client");
    const client = new CtripApolloClient({ metaServerUrl: server, appId: "shop", namespaceList: ["application"] });
    await client.ready();
    return () => client.getValue("round");
  },
};

readers[NAME]().then((read) => setInterval(() => console.log(`file ${read()}`), 500));
