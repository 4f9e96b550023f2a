// Signing in by OpenID Connect, with an authorization code and PKCE. The server redeems the code.
import { withQuery } from "./http";
import { ask, signIn } from "./session.svelte";

export interface Provider {
  endpoint: string;
  clientId: string;
  scope: string;
}

export const base64url = (text: string) => btoa(text).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
const redirect_uri = new URL(".", location.href).href;

export async function beginSignIn({ endpoint, clientId, scope }: Provider) {
  const [state, verifier] = [crypto.randomUUID(), crypto.randomUUID() + crypto.randomUUID()];
  sessionStorage.setItem(`verifier ${state}`, verifier);
  const digest = new Uint8Array(await crypto.subtle.digest("SHA-256", new TextEncoder().encode(verifier)));
  const challenge = { code_challenge: base64url(String.fromCharCode(...digest)), code_challenge_method: "S256" };
  location.assign(
    withQuery(endpoint, { response_type: "code", client_id: clientId, redirect_uri, scope, state, ...challenge }),
  );
}

/** Does nothing unless the provider has just sent the browser back. */
export async function finishSignIn() {
  const { state, code, error, error_description } = Object.fromEntries(new URLSearchParams(location.search));
  if (!state) return;
  const code_verifier = sessionStorage.getItem(`verifier ${state}`);
  sessionStorage.removeItem(`verifier ${state}`);
  history.replaceState(null, "", redirect_uri);
  location.replace(sessionStorage.getItem("wanted") || "#/");
  if (!code_verifier) throw new Error("This sign-in did not begin in this tab. Try again.");
  if (!code) throw new Error(`The provider has refused: ${error_description ?? error}`);
  signIn(await ask("session", "", { grant_type: "authorization_code", code, code_verifier, redirect_uri }));
}
