// The library etcd3 for Node.js.
const assert = require("node:assert/strict");
const { once } = require("node:events");
const { test } = require("node:test");
const { Etcd3, EtcdLockFailedError, EtcdRoleExistsError } = require("etcd3");

function withClient(name, run) {
  test(name, { timeout: 60_000 }, async () => {
    const etcd = new Etcd3({ hosts: "127.0.0.1:2379" });
    await run(etcd).finally(() => etcd.close());
  });
}

withClient("keys are watched", async (etcd) => {
  const watcher = await etcd.watch().prefix("node/").create();
  const [[row]] = await Promise.all([once(watcher, "put"), etcd.put("node/a").value("1").exec()]);
  assert.equal(row.value.toString(), "1");
  await watcher.cancel();
  await etcd.stm().transact(async (txn) => txn.put("node/b").value((await txn.get("node/a").number()) + 1));
  assert.deepEqual(await etcd.getAll().prefix("node/").strings(), { "node/a": "1", "node/b": "2" });
});

withClient("the loss of a lease is noticed", async (etcd) => {
  const lease = etcd.lease(600, { autoKeepAlive: false });
  await lease.put("leased-by-node").value("1");
  assert.equal((await lease.keepaliveOnce()).TTL, "600");
  const lost = once(lease, "lost");
  await etcd.leaseClient.leaseRevoke({ ID: await lease.grant() });
  await assert.rejects(lease.keepaliveOnce());
  await lost;
  assert.equal(await etcd.get("leased-by-node").string(), null);
});

withClient("errors have their classes", async (etcd) => {
  const lock = await etcd.lock("node-lock").acquire();
  await assert.rejects(etcd.lock("node-lock").acquire(), EtcdLockFailedError);
  await lock.release();
  const role = await etcd.role("node").create();
  await assert.rejects(etcd.role("node").create(), EtcdRoleExistsError);
  await role.delete();
});

withClient("the second candidate follows the first", async (etcd) => {
  const election = etcd.election("node");
  const first = await election.campaign("a").wait();
  const second = election.campaign("b");
  assert.equal(await election.leader(), "a");
  await Promise.all([second.wait(), first.resign()]);
  assert.equal(await election.leader(), "b");
  await second.resign();
});
