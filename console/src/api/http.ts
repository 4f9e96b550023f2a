import { ApiError } from "./errors";
import { parseExactly, toJson } from "./json";
import { credentials, renew } from "./session.svelte";

export type Query = Record<string, string | number | boolean | undefined>;
export interface Options {
  method?: string;
  body?: unknown;
  accept?: string;
  contentType?: string;
  signal?: AbortSignal;
  /** For an object that will be written back. */
  isExact?: boolean;
  onWarning?: (text: string) => void;
}
const TIMEOUT_MS = 65_000;

/** Adds the parameters that have a value. */
export function withQuery(path: string, query: Query): string {
  const given = Object.entries(query)
    .filter(([, value]) => value || value === 0)
    .map(([name, value]) => [name, String(value)]);
  return given.length ? `${path}${path.includes("?") ? "&" : "?"}${new URLSearchParams(given)}` : path;
}

function unreachable(): never {
  throw new ApiError(0, "The server does not answer.");
}

/** Returns a successful response. An expired token is renewed once. */
export async function send(path: string, options: Options, mayRenew = true): Promise<Response> {
  const { method, signal, accept = "application/json", contentType = "application/json" } = options;
  const { token } = credentials;
  const headers = { Accept: accept, "Content-Type": contentType, Authorization: `Bearer ${token}` };
  const body = options.body === undefined ? undefined : toJson(options.body);
  // Servers indent JSON for browsers, and would call the writer "Mozilla".
  const url = withQuery(path, { pretty: "false", fieldManager: method && method !== "DELETE" && "keelson-console" });
  const response = await fetch(url, { method, headers, body, signal, cache: "no-store", redirect: "error" }).catch(
    unreachable,
  );
  if (response.status === 401 && (await renew(token, mayRenew))) return send(path, options, false);
  if (!response.ok) throw ApiError.from(response.status, await response.text());
  for (const [, text = ""] of (response.headers.get("Warning") ?? "").matchAll(/"((?:[^"\\]|\\.)*)"/g))
    options.onWarning?.(text.replace(/\\(.)/g, "$1"));
  return response;
}

export async function request<T>(path: string, options: Options = {}): Promise<T> {
  const signal = AbortSignal.any([AbortSignal.timeout(TIMEOUT_MS), ...(options.signal ? [options.signal] : [])]);
  const response = await send(path, { ...options, signal });
  // The browser keeps the result of `response.json()` until a full collection, which adds 50 MB during a long list.
  const text = await response.text().catch(unreachable);
  return (options.isExact ? parseExactly(text) : JSON.parse(text)) as T;
}

export const create = <T>(path: string, body: unknown) => request<T>(path, { method: "POST", body });
export const patch = (path: string, body: unknown, form: "merge" | "strategic-merge" | "json" = "merge") =>
  request(path, { method: "PATCH", body, contentType: `application/${form}-patch+json` });

/** Returns early when `signal` aborts. */
export function sleep(ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const timer = setTimeout(end, signal.aborted ? 0 : ms);
    function end() {
      clearTimeout(timer);
      signal.removeEventListener("abort", end);
      resolve();
    }
    signal.addEventListener("abort", end);
  });
}
