// The official JavaScript client, with the default kubeconfig and the pod `web`.
import assert from "node:assert/strict";
import console from "node:console";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import fs from "node:fs";
import net from "node:net";
import process from "node:process";
import { PassThrough } from "node:stream";
import { text } from "node:stream/consumers";
import { setTimeout } from "node:timers/promises";
import * as k8s from "@kubernetes/client-node";

const config = new k8s.KubeConfig();
config.loadFromDefault();
const namespace = "default";

async function run(script) {
  const [out, err] = [new PassThrough(), new PassThrough()];
  let status;
  const command = ["sh", "-c", script];
  const socket = await new k8s.Exec(config).exec(namespace, "web", "web", command, out, err, null, false, (s) => (status = s));
  const [code] = await once(socket, "close");
  assert.equal(code, 1000);
  return [await text(out), await text(err), status.details?.causes[0].message ?? "0"];
}

async function watch() {
  const api = config.makeApiClient(k8s.CoreV1Api);
  const events = new PassThrough({ objectMode: true });
  const seen = events[Symbol.asyncIterator]();
  const path = "/api/v1/namespaces/default/configmaps";
  await api.createNamespacedConfigMap({ namespace, body: { metadata: { name: "js" } } });
  await new k8s.Watch(config).watch(path, { fieldSelector: "metadata.name=js" }, (type) => events.write(type), () => events.end());
  assert.equal((await seen.next()).value, "ADDED");
  await api.deleteNamespacedConfigMap({ namespace, name: "js" });
  assert.equal((await seen.next()).value, "DELETED");
}

async function exec() {
  assert.deepEqual(await run("echo out; echo err >&2; exit 3"), ["out\n", "err\n", "3"]);
}

// Both directions may return before the file is complete.
async function copy() {
  for (const size of [10, 3 << 20]) {
    const [data, name] = [randomBytes(size), `js-${size}`];
    const [from, to] = [fs.mkdtempSync("/run/from"), fs.mkdtempSync("/run/to")];
    fs.writeFileSync(`${from}/${name}`, data);
    await run("mkdir -p /tmp/js");
    await new k8s.Cp(config).cpToPod(namespace, "web", "web", from, "/tmp/js");
    await run(`until [ "$(wc -c </tmp/js/${name})" = ${size} ]; do sleep 0.1; done`);
    await new k8s.Cp(config).cpFromPod(namespace, "web", "web", name, to, "/tmp/js");
    while (fs.statSync(`${to}/${name}`, { throwIfNoEntry: false })?.size !== size) await setTimeout(50);
    assert.ok(fs.readFileSync(`${to}/${name}`).equals(data));
  }
}

async function forward() {
  const server = net.createServer((socket) => new k8s.PortForward(config).portForward(namespace, "web", [8080], socket, null, socket));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const response = await globalThis.fetch(`http://127.0.0.1:${server.address().port}/`);
  assert.match(await response.text(), /hello from web/);
}

for (const check of [watch, exec, copy, forward]) {
  await check();
  console.log(check.name);
}
process.exit();
