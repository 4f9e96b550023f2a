// Tenants' text, Secrets, the loopback port, and a connection that fails.
import { chmodSync, readFileSync, writeFileSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import {
  button,
  card,
  confirm,
  deployment,
  expect,
  object,
  retype,
  screen,
  script,
  settled,
  sh,
  test,
  view,
} from "./fixtures";

const MARKUP = `<img src=x onerror=alert(1) class=planted>"'><a href=javascript:alert(1) class=planted>`;
const TEXT = `${MARKUP}\u202e\u001b]8;;http://example.invalid\u0007link`;

test("text in every free field stays text", async ({ page, cluster }) => {
  const [group, metadata] = [`${cluster.namespace}.example`, { annotations: { note: TEXT } }];
  const columns = [{ name: TEXT, type: "string", jsonPath: ".spec.text" }];
  const versions = [
    {
      name: "v1",
      served: true,
      storage: true,
      additionalPrinterColumns: columns,
      schema: {
        openAPIV3Schema: {
          type: "object",
          "x-kubernetes-preserve-unknown-fields": true,
          properties: { note: { type: "string", description: TEXT } },
        },
      },
    },
  ];
  // It has the name of a built-in kind, and none of its shape.
  cluster.apply(
    object("apiextensions.k8s.io/v1/CustomResourceDefinition", `pods.${group}`, {
      spec: { group, scope: "Namespaced", names: { plural: "pods", kind: "Pod" }, versions },
    }),
  );
  cluster.kubectl(`wait --for condition=Established crd/pods.${group}`);
  const rbac = "rbac.authorization.k8s.io/v1";
  cluster.apply(
    object(`${group}/v1/Pod`, "odd", {
      metadata,
      note: "old",
      spec: { text: TEXT, [TEXT]: [TEXT], ["__proto__"]: 1, toString: 2 },
      status: { conditions: [{ type: TEXT, message: TEXT }, { type: { toString: 1 } }, 7] },
    }),
    deployment(
      "web",
      1,
      {
        env: [{ name: "T", value: TEXT }],
        ...script('echo "$T"; sleep 1d'),
        volumeMounts: [{ name: "v", mountPath: "/<b class=planted>" }],
      },
      { volumes: [{ name: "v", emptyDir: {} }] },
    ),
    deployment("bad", 1, { image: TEXT, imagePullPolicy: "Never" }),
    object("v1/ConfigMap", "text", { metadata, data: { key: TEXT } }),
    object("v1/Event", "text", {
      type: "Warning",
      reason: MARKUP,
      message: TEXT,
      involvedObject: { kind: MARKUP, name: TEXT, namespace: cluster.namespace },
    }),
    object(`${rbac}/Role`, MARKUP, { rules: [{ apiGroups: [TEXT], resources: [TEXT], verbs: [TEXT] }] }),
    object(`${rbac}/RoleBinding`, MARKUP, {
      roleRef: { kind: "Role", name: MARKUP },
      subjects: [{ kind: "User", name: TEXT }],
    }),
  );
  async function check(where: string, text = "class=planted>") {
    await expect(page.locator("body"), where).toContainText(text);
    await settled(page);
    await expect(page.locator('.planted, a:not([href^="#/"])'), where).toHaveCount(0);
    await expect(page.locator("body"), where).not.toContainText(/\u202e|cannot show/);
  }
  await cluster.open("");
  for (const path of [
    "?ns=NS",
    "events?ns=NS",
    "history?ns=NS&show=events&q=planted",
    "access?ns=NS&q=planted",
    "configmaps/NS/text",
    "deployments.apps?ns=NS&wide=1",
    "deployments.apps/NS/bad",
    "deployments.apps/NS/web",
    "deployments.apps/NS/web?tab=logs",
    `pods/NS/${encodeURIComponent(MARKUP)}`,
    `roles.rbac.authorization.k8s.io/NS/${encodeURIComponent(MARKUP)}`,
    `pods.${group}`,
    `pods.${group}/NS/odd`,
  ]) {
    await cluster.go(path);
    await check(path);
  }
  await page.keyboard.type(":planted");
  await expect(page.getByRole("option", { name: "ConfigMap text" })).toBeVisible();
  await check("palette");
  await page.keyboard.press("Escape");

  cluster.kubectl(`patch pods.${group} odd --type merge -p '{"spec": {"large": 9007199254740993}}'`);
  const before = cluster.get(`pods.${group}/odd`, ".spec");
  await view(page, "YAML").click();
  await retype(page, "note: old", "note: new");
  await expect(card(page, "Help")).toContainText(MARKUP);
  await button(page, "Review and save").click();
  await check("review", "+note: new");
  await confirm(page, "Save");
  expect(cluster.get(`pods.${group}/odd`, ".spec")).toBe(before);
  sh(`kubectl delete crd pods.${group}`);

  await cluster.go("deployments.apps/NS/web?tab=terminal");
  await expect(screen(page)).toContainText("#");
  await page.keyboard.type('echo "$T"\n');
  await expect(screen(page)).toContainText(MARKUP);
  await expect(screen(page).locator(".planted, a, [class*=underline]")).toHaveCount(0);
});

test("a Secret is hidden until it is asked for, and its draft is not stored", async ({ page, cluster }) => {
  cluster.apply(
    object("v1/Secret", "keys", {
      metadata: { annotations: { copy: "hunter22" } },
      stringData: { password: "hunter22" },
    }),
  );
  const value = new RegExp(`hunter22|${btoa("hunter22")}`);
  await cluster.open("");
  for (const tab of ["yaml", "history", ""]) {
    await cluster.go(`secrets/NS/keys?tab=${tab}`);
    await settled(page);
    await expect(page.locator("body")).not.toContainText(value);
  }
  await button(page, "Show password").click();
  await expect(card(page, "Data")).toContainText("hunter22");
  await view(page, "YAML").click();
  await button(page, "Show it").click();
  await retype(page, "copy:", "copy: other");
  await expect(page.getByText("Not saved")).toBeVisible();
  expect(await page.evaluate(() => JSON.stringify([sessionStorage, localStorage]))).not.toMatch(value);
});

test("the port is of no use to another site or another local user", async ({ cluster }, { outputDir }) => {
  const browser = `${outputDir}/browser`;
  writeFileSync(browser, '#!/bin/sh\necho "$1" >"$0.address"');
  chmodSync(browser, 0o755);
  const next = cluster.start({ env: { BROWSER: browser } });
  const printed = new URL(await next());
  const curl = (path: string, flags = "", as = "") =>
    sh(`${as} curl -s -m 20 -w ' %{http_code}' ${flags} '${printed.origin}${path}'`);
  const redeem = ({ hash }: URL, as = "") =>
    curl("/console/session", `-X POST --oauth2-bearer ${hash.replace("#code=", "")}`, as);

  await expect(() => new URL(readFileSync(`${browser}.address`, "utf8"))).toPass();
  const inCommandLine = new URL(readFileSync(`${browser}.address`, "utf8"));
  expect(redeem(inCommandLine, "setpriv --reuid nobody")).toMatch(/401$/);
  expect(redeem(inCommandLine)).toMatch(/200$/);
  const own = `--oauth2-bearer ${JSON.parse(redeem(printed).slice(0, -4)).token}`;
  expect(redeem(printed)).toMatch(/401$/);
  expect(redeem(new URL(await next()))).toMatch(/200$/);

  expect(curl("/api", own)).toMatch(/200$/);
  expect(curl("/console/config")).toBe('{"mode":"loopback"} 200');
  for (const path of ["/api", "/console/stream?path=/api&accept=", "/api/v1/namespaces/default/pods/a/exec"]) {
    for (const flags of [
      "",
      "--oauth2-bearer wrong",
      "-H 'Sec-WebSocket-Protocol: base64url.bearer.authorization.k8s.io., stream'",
    ])
      expect(curl(path, flags)).toMatch(/401$/);
    for (const header of ["Host: rebound.example", "Origin: http://127.0.0.1:1", "Origin: null"])
      expect(curl(path, `${own} -H '${header}'`)).toMatch(/403$/);
  }
});

test("a lost connection is shown, and lists and logs catch up by themselves", async ({ page, cluster, context }) => {
  const port = 9444;

  const sockets: Socket[] = [];
  const relay = createServer((near) => {
    const far = connect(6443, "192.0.2.11");
    for (const [from, to] of [
      [near, far],
      [far, near],
    ])
      sockets.push(from.on("error", () => to.destroy()).pipe(to));
  })
    .listen(port)
    .unref();
  cluster.apply(
    object("v1/ConfigMap", "before"),
    deployment("web", 1, script("echo one; until test -e /go; do sleep 0.2; done; echo two; sleep 1d")),
  );
  await cluster.open("deployments.apps/NS/web?tab=logs", { server: `https://127.0.0.1:${port}` });
  const list = await context.newPage();
  await list.goto(page.url().replace(/#.*/, `#/configmaps?ns=${cluster.namespace}&q=!kube`));
  await expect(list.getByRole("grid").getByRole("link")).toHaveText(["before"]);
  await expect(page.locator(".message")).toHaveText(["one"]);

  relay.close();
  for (const socket of sockets) socket.destroy();
  await expect(list.getByText("Connection lost")).toBeVisible();
  for (const words of ["delete configmap before", "create configmap after", "exec deploy/web -- touch /go"])
    cluster.kubectl(words);
  await expect(list.getByRole("grid").getByRole("link")).toHaveText(["before"]);
  relay.listen(port);
  await expect(list.getByRole("grid").getByRole("link")).toHaveText(["after"]);
  await expect(page.locator(".message")).toHaveText(["one", "two"]);
  await expect(list.getByText("Connection lost")).toBeHidden();
  relay.close();
});
