// What must hold for every kind, and for every sort of workload.
import { button, card, confirm, deployment, expect, object, settled, test, view } from "./fixtures";

test("every kind lists, and the page of its first object shows", async ({ page, cluster }) => {
  test.slow();
  await cluster.open("kinds");
  const ids = await page
    .getByRole("main")
    .getByRole("link")
    .evaluateAll((all) => all.map((it) => (it as HTMLAnchorElement).hash.slice(2)));
  expect(ids.length).toBeGreaterThan(50);
  for (const id of ids) {
    await cluster.go(`${id}?table=1`);
    await expect(page.getByRole("grid").or(page.getByText(/^No \w+\.$/)), id).toBeVisible();
    const link = await page.evaluate(() => document.querySelector<HTMLAnchorElement>("[role=grid] a")?.hash.slice(2));
    if (!link) continue;
    await cluster.go(link);
    // An earlier test's objects may just be going.
    await expect(card(page, "Details").or(page.getByText("Does not exist", { exact: true })), link).toBeVisible();
    await settled(page);
    await expect(page.getByRole("alert").or(page.getByText("cannot show")), link).toHaveCount(0);
  }
});

test("every workload shows its own pods and their logs, and those that roll are rolled back", async ({
  page,
  cluster,
}) => {
  await cluster.open("");
  for (const type of ["apps/v1/StatefulSet", "apps/v1/DaemonSet", "batch/v1/CronJob"]) {
    const [group, , name] = type.toLowerCase().split("/");
    const { selector, template } = deployment(name, 1, {}, group === "batch" ? { restartPolicy: "Never" } : {}).spec;
    cluster.apply(
      object(type, name, {
        spec:
          group === "batch"
            ? { schedule: "@yearly", suspend: true, jobTemplate: { spec: { template } } }
            : { selector, template },
      }),
    );
    if (group === "batch") cluster.kubectl(`create job ${name}-30000000 --from cronjob/${name}`);
    await cluster.go(`${name}s.${group}/NS/${name}`);
    await expect(card(page, "Pods").getByRole("link", { name: "Shell" })).toHaveCount(name === "daemonset" ? 2 : 1);
    await view(page, "Logs").click();
    await expect(page.getByRole("log")).toContainText("demo 1.0");
    if (group === "batch") continue;
    cluster.kubectl(`set image ${name}/${name} main=localhost/keelson/demo:2.0`);
    await expect(page.getByRole("log")).toContainText("demo 2.0");
    await button(page, "Roll back").click();
    await button(page, "Review").click();
    await confirm(page, "Roll back");
    expect(cluster.get(`${name}/${name}`, ".spec..image")).toContain("1.0");
  }
});

test("several documents are created in their order, as an editor on Windows saves them", async ({ page, cluster }) => {
  const spec = { serviceAccountName: "robot", schedulerName: "none", containers: [{ name: "main", image: "none" }] };
  const documents = [object("v1/ServiceAccount", "robot"), object("v1/Pod", "last", { spec })];
  await cluster.open("create?ns=NS");
  await page.getByRole("textbox", { name: "YAML" }).click();
  await page.keyboard.insertText(`\ufeff${documents.map((it) => JSON.stringify(it)).join("\r\n---\r\n")}`);
  await button(page, "Review and create").click();
  await expect(page.getByRole("dialog")).toContainText("cannot be tried before");
  await confirm(page, "Create");
  await expect(page.getByRole("link", { name: "ServiceAccount robot" }).first()).toBeVisible();
});
