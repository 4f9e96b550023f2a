// `keelson up --console`.
import { createHash, createPublicKey, sign } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import { text } from "node:stream/consumers";
import { button, deployment, expect, KEELSON, PROVIDER, screen, test, view } from "./fixtures";

/** A provider that signs `operator` in at once. Its first token has expired, so that it must be refreshed. */
function startProvider() {
  const key = readFileSync("/etc/provider.key");
  let asked: Record<string, string> = {};
  function token(seconds: number) {
    const parts = [
      { alg: "RS256" },
      { iss: PROVIDER, aud: "console", sub: "operator", exp: Date.now() / 1000 + seconds },
    ];
    const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
    return {
      id_token: `${signed}.${sign("sha256", Buffer.from(signed), key).toString("base64url")}`,
      refresh_token: "again",
    };
  }
  function redeem({ code, code_verifier = "", redirect_uri, refresh_token }: Record<string, string>) {
    if (refresh_token === "again") return token(600);
    const isProven = createHash("sha256").update(code_verifier).digest("base64url") === asked.code_challenge;
    return code === "once" && isProven && redirect_uri === asked.redirect_uri ? token(-1) : { error: "invalid_grant" };
  }
  return createServer({ key, cert: readFileSync("/etc/provider.crt") }, async (request, response) => {
    const { pathname, searchParams } = new URL(request.url ?? "", PROVIDER);
    const reply = (value: object) => response.end(JSON.stringify(value));
    if (pathname === "/authorize") {
      asked = Object.fromEntries(searchParams);
      response.setHeader("Refresh", `0; url=${asked.redirect_uri}?code=once&state=${asked.state}`).end("Signed in.");
    } else if (pathname === "/token") {
      const isClient = request.headers.authorization === `Basic ${btoa("console:a+secret")}`;
      reply(
        isClient ? redeem(Object.fromEntries(new URLSearchParams(await text(request)))) : { error: "invalid_client" },
      );
    } else if (pathname === "/keys") reply({ keys: [createPublicKey(key).export({ format: "jwk" })] });
    else
      reply({
        issuer: PROVIDER,
        jwks_uri: `${PROVIDER}/keys`,
        authorization_endpoint: `${PROVIDER}/authorize`,
        token_endpoint: `${PROVIDER}/token`,
      });
  })
    .listen(9443)
    .unref();
}

test("a shared address leads through OpenID Connect to its page", async ({ page, cluster }) => {
  const provider = startProvider();
  cluster.kubectl("create rolebinding operator --clusterrole view --user operator");
  await page.goto(`${KEELSON}/console/?code=once&state=of-another-browser`);
  await expect(page.getByRole("alert")).toContainText("did not begin in this tab");
  await cluster.go("configmaps?ns=NS");
  await button(page, "Sign in at 192.0.2.13").click();
  await expect(page.getByRole("grid")).toContainText("kube-root-ca.crt");
  await expect(page.getByRole("navigation", { name: "Pages" })).toContainText("operator");
  await button(page, "Sign out").click();
  await expect(page.getByLabel("Token")).toBeVisible();
  provider.close();
});

test("a token gives logs and a shell, and a tenant's page under the same address cannot reach it", async ({
  page,
  cluster,
}) => {
  await page.goto(`${KEELSON}/console/#/deployments.apps/${cluster.namespace}/web?tab=logs`);
  await page.getByLabel("Token").fill("wrong");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("alert")).toContainText("The token is wrong");
  await page.getByLabel("Token").fill(cluster.user("edit"));
  await page.keyboard.press("Enter");
  cluster.apply(deployment("web", 1));
  await expect(page.getByRole("log")).toContainText("listens on 8080");
  await view(page, "Terminal").click();
  await expect(screen(page)).toContainText("#");

  cluster.kubectl("create rolebinding public --clusterrole edit --user system:anonymous");
  await page.goto(
    `${KEELSON}/api/v1/namespaces/${cluster.namespace}/pods/${cluster.get("pods", ".items[0].metadata.name")}:8080/proxy/`,
  );
  await expect.poll(async () => (await page.reload())?.text()).toContain("hello from");
  await expect(page.evaluate(() => sessionStorage.length)).rejects.toThrow("sandboxed");
});
