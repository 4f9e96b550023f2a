// The workload of `blackbox/other_clients.rs` for etcd3, which resumes the watch and the renewals by itself.
// The arguments are endpoints, as `HOST:PORT`.
import console from "node:console";
import process from "node:process";
import { setTimeout } from "node:timers/promises";
import { Etcd3 } from "etcd3";

const LEASE_SECONDS = 10;
const REQUEST_TIMEOUT_MS = 5000;
const PAUSE_MS = 50;

const client = new Etcd3({
  hosts: process.argv.slice(2),
  defaultCallOptions: (call) => (call.isStream ? {} : { deadline: Date.now() + REQUEST_TIMEOUT_MS }),
});

function reportFailure(error) {
  console.log(`failed ${JSON.stringify(String(error))}`);
}

/** Puts a key, reads it, and puts another in a transaction that depends on the first. */
async function writeAndRead(number) {
  const key = `keys/put-${number}`;
  const put = await client.put(key).value(key).exec();
  console.log(`put ${key} ${put.header.revision}`);

  const value = await client.get(key).string();
  console.log(`get ${key} ${value ?? "missing"}`);

  const dependentKey = `keys/txn-${number}`;
  const transaction = await client.if(key, "Value", "==", key).then(client.put(dependentKey)).commit();
  console.log(`txn ${dependentKey} ${transaction.header.revision} ${transaction.succeeded}`);
}

const lease = client.lease(LEASE_SECONDS);
lease.on("keepaliveSucceeded", (response) => console.log(`renewed ${response.TTL}`));
lease.on("keepaliveFailed", reportFailure);
lease.on("lost", () => console.log("renewed 0"));
const leased = await lease.put("leased").exec();
console.log(`started ${leased.header.revision}`);

const startRevision = Number(leased.header.revision) + 1;
const watcher = client.watch().prefix("keys/").startRevision(startRevision).watcher();
watcher.on("put", (pair) => console.log(`event ${pair.key} ${pair.mod_revision}`));
watcher.on("disconnected", reportFailure);

for (let number = 0; ; number++) {
  await writeAndRead(number).catch(reportFailure);
  await setTimeout(PAUSE_MS);
}
