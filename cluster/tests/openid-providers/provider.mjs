// Runs oidc-provider with its built-in pages, which accept any name and password.
// The arguments are the port, a PEM file with the certificate and its key, and the registration of one client as JSON.
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import process from "node:process";
import Provider from "oidc-provider";

const [port, identityFile, client] = process.argv.slice(2);
const identity = readFileSync(identityFile);
const provider = new Provider(`https://127.0.0.1:${port}`, {
  clients: [JSON.parse(client)],
  claims: { openid: ["sub"], email: ["email"], profile: ["name"], groups: ["groups"] },
  // Kubernetes reads the claims from the ID token alone.
  conformIdTokenClaims: false,
  findAccount: (_, name) => ({
    accountId: name,
    claims: () => ({ sub: name, groups: ["operators"] }),
  }),
});
createServer({ cert: identity, key: identity }, provider.callback()).listen(Number(port), "127.0.0.1");
