// The day's work: several rows at once, usage, CronJobs, forwarded ports and Helm releases.
import { button, card, confirm, deployment, expect, IMAGE, object, sh, STOCK, test } from "./fixtures";
import { release } from "./shop";

test("marked rows are restarted and deleted together, and a reader is offered neither", async ({ page, cluster }) => {
  cluster.apply(...["a", "b", "c"].map((name) => deployment(name, 0)));
  await cluster.open("deployments.apps?ns=NS");
  await page.getByRole("checkbox", { name: "Mark all" }).check();
  await page.getByRole("checkbox", { name: "Mark", exact: true }).last().uncheck();
  await button(page, "Restart").click();
  await confirm(page, "Restart");
  expect(cluster.get("deploy", "..metadata.generation")).toBe("2 2 1");
  await page.getByRole("grid").press("Space");
  await page.getByRole("grid").press("End");
  await page.getByRole("grid").press("Space");
  await button(page, "Delete").click();
  await page.getByLabel("Type 2 to confirm").fill("2");
  await confirm(page, "Delete");
  expect(cluster.kubectl("get deploy -o name")).toBe("deployment.apps/b");

  await cluster.open("deployments.apps?ns=NS", { token: cluster.user("view") });
  await page.getByRole("checkbox", { name: "Mark all" }).check();
  await expect(page.getByRole("group", { name: "Marked rows" }).getByRole("button")).toHaveText(["Clear"]);
  await expect(page.getByRole("link", { name: "Helm releases" })).toBeHidden();
});

test("the overview does not call a namespace healthy that the user may not read", async ({ page, cluster }) => {
  await cluster.open("?ns=kube-system", { token: cluster.user("view") });
  for (const title of ["Problems", "Recent changes"])
    await expect(card(page, title)).toContainText("Your rights do not include");
  await expect(page.getByRole("region", { name: "Health" }).getByRole("link")).toHaveCount(0);
});

test("pods and nodes have their usage, by which they sort", async ({ page, cluster }) => {
  const hungry = ["sh", "-c", "text=$(yes | head -c 30000000); while :; do sleep 1; done"];
  cluster.apply(deployment("light", 1), deployment("more", 1, { command: hungry }));
  await cluster.open("pods?ns=NS&sort=-Memory");
  await expect(page.getByRole("row").nth(1)).toContainText(/more-.*\d+m\s*\d\d+Mi/s);
  await cluster.go("nodes?table=true");
  await expect(page.getByRole("row", { name: "two" })).toContainText(/\d+m\s*\d+Mi/);
});

test("a CronJob is suspended, run at once, and resumed from its problem", async ({ page, cluster }) => {
  cluster.kubectl(`create cronjob backup --image ${IMAGE} --schedule '0 0 1 1 *' -- true`);
  await cluster.open("cronjobs.batch/NS/backup");
  await button(page, "Suspend").click();
  await button(page, "Run now").click();
  await confirm(page, "Run");
  await expect(page.getByRole("heading", { level: 1 })).toContainText("backup-manual-");
  cluster.kubectl("wait --for condition=Complete jobs --all --timeout 60s");
  expect(cluster.get("jobs", "..ownerReferences[0].name")).toBe("backup");
  await cluster.go("?ns=NS");
  await button(page, "Resume").click();
  await confirm(page, "Resume");
  expect(cluster.get("cronjob/backup", ".spec.suspend")).toBe("false");
});

for (const [name, server] of Object.entries({ Keelson: undefined, "a stock API server": STOCK })) {
  test(`a port is forwarded through ${name} until it is stopped`, async ({ page, cluster }) => {
    cluster.apply(deployment("web", 1, { ports: [{ containerPort: 8080 }] }));
    cluster.kubectl("rollout status deploy/web");
    await cluster.open("deployments.apps/NS/web", { server });
    await button(page, "Forward a port").click();
    await confirm(page, "Forward");
    const address = await card(page, "Forwarded ports").getByRole("link").first().innerText();
    expect(sh(`curl -sS --noproxy '*' --max-time 20 http://${address}`)).toContain("hello from web");
    expect(
      sh(`curl -s --noproxy '*' -o /dev/null -w '%{http_code}' ${new URL(page.url()).origin}/console/forwards`),
    ).toBe("401");

    await button(page, "Forward a port").click();
    await page.getByLabel("Local port").fill(address.split(":")[1]);
    await button(page, "Forward").click();
    await expect(page.getByRole("alert")).toContainText("choose another");
    await button(page, "Cancel").click();
    await button(page, "Stop").click();
    await expect(card(page, "Forwarded ports")).toBeHidden();
    expect(sh(`curl -s --noproxy '*' http://${address} || echo $?`)).toBe("7");
  });
}

test("a Helm release shows its revisions, and its values on request", async ({ page, cluster }) => {
  const broken = object("v1/Secret", "broken", {
    metadata: { labels: { owner: "helm", name: "broken", version: "1" } },
    stringData: { release: "<no base64>" },
  });
  cluster.apply(release(1, "superseded", { replicas: 1 }), release(2, "deployed", { replicas: 3 }), broken);
  await cluster.open("helm?ns=NS");
  await page.getByRole("link", { name: "payments" }).click();
  await expect(card(page, "History")).toContainText(/Revision 2\s+deployed.*Revision 1\s+superseded/s);
  await expect(page.getByRole("main")).not.toContainText("replicas");
  await button(page, "Show it").click();
  await expect(card(page, "Revision 2")).toContainText("replicas: 3");
  await page.getByLabel("Part").selectOption("changes");
  await expect(page.getByRole("group", { name: "Difference" })).toContainText(/-replicas: 1\s+\+replicas: 3/);
  await cluster.go("helm/NS/broken");
  await expect(page.getByRole("alert")).toContainText("no record of Helm");
});
