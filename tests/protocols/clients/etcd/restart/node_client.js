// An application with the library etcd3, which renews its lease and resumes its watch by itself.
const { Etcd3 } = require("etcd3");

async function main() {
  const etcd = new Etcd3({ hosts: `${process.env.AGENT}:2379` });
  const lease = etcd.lease(30);
  lease.on("lost", (error) => console.log(`the lease is lost: ${error}`));
  await lease.put(`applications/${process.env.NAME}`).value("");
  const watcher = await etcd.watch().key("round").create();
  watcher.on("put", (row) => console.log(`key ${row.value}`));
  console.log(`key ${await etcd.get("round")}`);
}

main();
