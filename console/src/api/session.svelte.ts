// The tab's credentials. They are in sessionStorage, which ends with the tab and is not shared with other ports.
import { ApiError, hasCode, messageOf } from "./errors";

interface Credentials {
  token: string;
  refreshToken?: string;
}
interface Config {
  mode: "loopback" | "hosted";
  cluster?: string;
  namespace?: string;
}

const OTHER_TABS_WAIT_MS = 300;
export const credentials: Credentials = JSON.parse(sessionStorage.getItem("credentials") ?? '{"token": ""}');
export const config: Config = { mode: "hosted" };
export const session = $state({ isSignedIn: credentials.token !== "", notice: "" });

function keep({ token, refreshToken }: Credentials) {
  sessionStorage.setItem("credentials", JSON.stringify(Object.assign(credentials, { token, refreshToken })));
  session.isSignedIn = token !== "";
}

function leave() {
  session.isSignedIn = false;
  sessionStorage.clear();
  setTimeout(() => location.reload());
}

// A link that is opened in a new tab gets the credentials of the others.
const tabs = new BroadcastChannel("credentials");
tabs.onmessage = ({ data }: MessageEvent<Credentials | "ask" | "leave">) => {
  if (data === "leave") leave();
  else if (data !== "ask") keep(data);
  else if (credentials.token) tabs.postMessage(credentials);
};

export function signIn(given: Credentials) {
  keep(given);
  session.notice = "";
  tabs.postMessage(credentials);
}
export function signOut() {
  tabs.postMessage("leave");
  leave();
}

/** A request to the console's own server. */
export async function ask<T>(name: string, token = "", body?: object): Promise<T> {
  const response = await fetch(name, {
    method: body && "POST",
    body: JSON.stringify(body),
    headers: { Authorization: `Bearer ${token}` },
  });
  if (!response.ok) throw ApiError.from(response.status, await response.text());
  return response.json() as Promise<T>;
}

/** Whether there is another token than the refused one. Tabs take turns, because a refresh token may work only once. */
export async function renew(refused: string, mayRefresh: boolean): Promise<boolean> {
  return navigator.locks.request("renew", async () => {
    const { token, refreshToken } = credentials;
    if (token !== refused) return token !== "";
    try {
      if (refreshToken && mayRefresh) {
        const next = await ask<Credentials>("session", "", {
          grant_type: "refresh_token",
          refresh_token: refreshToken,
        });
        signIn({ token: next.token, refreshToken: next.refreshToken ?? refreshToken });
        return true;
      }
    } catch (error) {
      if (!hasCode(error, 401)) throw new ApiError(0, messageOf(error));
    }
    keep({ token: "" });
    session.notice = config.mode === "hosted" ? "The token is wrong, or has expired." : "The console was started anew.";
    return false;
  });
}

/** Finds credentials in the address, or in another tab. */
export async function openSession(finishSignIn: () => Promise<void>) {
  const code = /^#code=(\w+)$/.exec(location.hash)?.[1];
  try {
    if (code) {
      location.replace(sessionStorage.getItem("wanted") || "#/");
      signIn(await ask("session", code, {}));
    } else await finishSignIn();
  } catch (error) {
    session.notice = messageOf(error);
  }
  if (!credentials.token) {
    tabs.postMessage("ask");
    await new Promise((resolve) => {
      tabs.addEventListener("message", resolve);
      setTimeout(resolve, OTHER_TABS_WAIT_MS);
    });
  }
  Object.assign(config, await ask<Config>("config", credentials.token));
}
