// What works on every Kubernetes.
import { readFileSync } from "node:fs";
import {
  button,
  card,
  confirm,
  deployment,
  expect,
  IMAGE,
  KEELSON,
  object,
  retype,
  screen,
  script,
  settled,
  STOCK,
  test,
  view,
} from "./fixtures";

for (const [name, server] of Object.entries({ Keelson: KEELSON, stock: STOCK }))
  test.describe(name, () => {
    test("a list is live, sorted and filtered, and a workload is scaled, restarted and rolled back, by keyboard", async ({
      page,
      cluster,
      context,
    }) => {
      await cluster.open("?ns=NS", { server });
      await expect(card(page, "Health")).toContainText(/2 \/ 2.*1 \/ 1.*Healthy/s);
      await expect(page.getByRole("link", { name: "History" })).toHaveCount(server === STOCK ? 0 : 1);
      await page.keyboard.type(":deploy\n");
      await expect(page.getByText("No Deployments in")).toBeVisible();
      cluster.apply(deployment("api", 0), deployment("web", 1), deployment("worker", 0));
      const names = page.getByRole("grid").getByRole("link");
      await expect(page.getByRole("row", { name: "web" })).toContainText("1/1");
      await button(page, "Available").press("Enter");
      await expect(names).toHaveText(["api", "worker", "web"]);
      await page.keyboard.type("/name:w\n");
      await expect(names).toHaveText(["worker", "web"]);

      const other = await context.newPage();
      await other.goto(page.url());
      await expect(other.getByRole("grid").getByRole("link")).toHaveText(["worker", "web"]);
      await other.close();

      await page.keyboard.type("j\n");
      await expect(button(page, "Scale")).toBeVisible();
      await page.keyboard.type(":scale\n");
      await expect(page.getByLabel("Replicas")).toBeFocused();
      await page.keyboard.type("2\n");
      await expect(page.getByText("2 of 2 ready")).toBeVisible();
      await button(page, "Restart").press("Enter");
      await confirm(page, "Restart");
      await expect(card(page, "Pods")).toContainText("revision 2");
      await button(page, "Roll back").press("Enter");
      await button(page, "Review").click();
      await confirm(page, "Roll back");
      await expect(card(page, "Pods")).toContainText("revision 3");
      expect(cluster.get("deploy/web", ".spec.template.metadata")).not.toMatch(/restartedAt|hash/);
      await expect(page.getByText("ScalingReplicaSet").first()).toBeVisible();
    });

    test("logs are merged, followed, paused, searched and downloaded", async ({ page, cluster }) => {
      const lines =
        "test -e /v/ran || { touch /v/ran; echo first run; exit 1; }; seq 3000; while sleep 0.2; do echo tick; done";
      cluster.apply(
        deployment(
          "web",
          2,
          { ...script(lines), volumeMounts: [{ name: "v", mountPath: "/v" }] },
          { volumes: [{ name: "v", emptyDir: {} }] },
        ),
      );
      await cluster.open("deployments.apps/NS/web?tab=logs", { server });
      await expect(page.getByLabel("Pod", { exact: true }).locator("option")).toHaveCount(3);

      for (const pod of cluster.get("pods", ".items[*].metadata.name").split(" "))
        await expect(page.getByRole("log")).toContainText(`${pod.slice(-5)}/main tick`);
      await page.getByRole("log").press("Home");
      await expect(page.getByText(/paused, [1-9]\d+ new lines/)).toBeVisible();
      await expect(page.getByRole("log")).not.toContainText("tick");
      await page.keyboard.press("p");
      await expect(page.getByRole("log")).toContainText("tick");
      const [download] = await Promise.all([page.waitForEvent("download"), button(page, "Download").click()]);
      expect(readFileSync(await download.path(), "utf8").match(/main \d+$/gm)).toHaveLength(6000);
      await page.getByLabel("Search the log").fill("FIRST");
      await expect(page.locator("mark")).toHaveText(["first", "first"]);
    });

    test("a shell has colours and follows the window, and an image without one gets a debug container", async ({
      page,
      cluster,
    }) => {
      cluster.apply(deployment("web", 1), deployment("bare", 1, { image: "localhost/keelson/pause:1" }));
      await cluster.open("deployments.apps/NS/web?tab=terminal", { server });
      await expect(screen(page)).toContainText("#");
      await page.keyboard.type("while sleep 0.2; do printf '\\r\\e[32m%s\\e[m  ' \"$(stty size)\"; done\n");
      await expect(screen(page)).toContainText(/\d 1\d\d/);
      await expect(screen(page).locator(".xterm-fg-2").first()).toHaveCSS("color", "rgb(78, 154, 6)");
      await page.setViewportSize({ width: 900, height: 900 });
      await expect(screen(page)).toContainText(/\d [5-8]\d/);
      await page.keyboard.press("Control+]");
      await expect(page.getByLabel("Pod", { exact: true })).toBeFocused();

      await cluster.go("deployments.apps/NS/bare?tab=terminal");
      await expect(page.getByText("This image has no shell")).toBeVisible();
      await button(page, "Add a debug container").click();
      await page.getByLabel("Image").fill(IMAGE);
      await confirm(page, "Add");
      await expect(screen(page)).toContainText("#");
      await page.keyboard.type("cat /proc/1/cmdline\n");
      await expect(screen(page)).toContainText(/pause|catatonit/);
    });

    test("the editor knows the schema, and loses nothing to a reload or a conflict", async ({ page, cluster }) => {
      await cluster.open("create/configmaps?ns=NS", { server });
      await retype(page, "key: value", "a: one\n  b: one\n  c: one\nimmutabel: false");
      await expect(card(page, "Help")).toContainText('There is no field "immutabel"');
      await button(page, "Review and create").click();
      await expect(page.getByRole("alert")).toContainText("unknown field");
      await page.keyboard.press("Escape");
      await retype(page, "immutabel", "imm");
      await page.getByRole("option", { name: "immutable" }).click();
      await page.keyboard.insertText("no");
      await expect(card(page, "Help")).toContainText("cannot be updated");
      await button(page, "Review and create").click();
      await confirm(page, "Create");

      await view(page, "YAML").click();
      await retype(page, "a: one", "a: mine");
      await retype(page, "b: one", "b: mine");
      cluster.kubectl(`patch configmap example -p '{"data": {"b": "theirs", "c": "theirs"}}'`);
      await page.reload();
      await expect(page.getByText("It has changed since you began")).toBeVisible();
      await button(page, "Review and save").click();
      await page.getByRole("group", { name: "data.b" }).getByLabel("Theirs").check();
      await expect(page.getByRole("group", { name: "Difference" })).not.toContainText("b: mine");
      cluster.kubectl(`patch configmap example -p '{"data": {"d": "late"}}'`);
      await button(page, "Save").click();
      await expect(page.getByRole("alert")).toContainText("Somebody has just changed it");
      await confirm(page, "Save");
      expect(JSON.parse(cluster.get("configmap/example", ".data"))).toEqual({
        a: "mine",
        b: "theirs",
        c: "theirs",
        d: "late",
      });
    });

    test("a user with one RoleBinding sees that namespace, no error, and no button that would fail", async ({
      page,
      cluster,
    }) => {
      cluster.apply(deployment("web", 1), object("v1/Secret", "keys"));
      await cluster.open("", { server, token: cluster.user("view") });
      await expect(page.getByLabel("Namespace")).toContainText(cluster.namespace);
      await expect(page.getByLabel("Namespace")).not.toContainText("kube-system");
      await expect(card(page, "Health")).toContainText("1 / 1");
      const pages = page.getByRole("navigation", { name: "Pages" });
      await expect(pages).toContainText("PersistentVolumeClaims");
      await expect(pages).not.toContainText(/Nodes|Secrets/);
      const links = await pages
        .getByRole("link")
        .evaluateAll((all) => all.map((it) => (it as HTMLAnchorElement).hash.slice(2)));
      for (const path of [
        ...links,
        ...["", "logs", "history", "yaml"].map((tab) => `deployments.apps/NS/web?tab=${tab}`),
      ]) {
        await cluster.go(path);
        await settled(page);
        await expect(page.getByRole("alert").or(page.getByText("Your rights do not")), path).toHaveCount(0);
        await expect(
          page.locator("main :is(a, button)", {
            hasText: /^(Create|Delete|Scale|Restart|Undo|Shell|Terminal|Review and save)$/,
          }),
          path,
        ).toHaveCount(0);
      }
      await cluster.go("pods");
      await expect(page.getByRole("grid").getByRole("link")).toHaveText([/web-/]);
    });
  });
