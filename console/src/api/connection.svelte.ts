// Whether the cluster answers. A stream that has silently died looks like a quiet one, so only a request can tell.
import { hasCode, messageOf } from "./errors";
import { request } from "./http";

const TIMEOUT_MS = 8000;
export const connection = $state({ trouble: "", version: "" });
let current = new AbortController();
let isChecking = false;

/** Also aborts when the connection is found to be lost. */
export const untilLost = (signal: AbortSignal) => AbortSignal.any([signal, current.signal]);

export async function checkConnection() {
  if (isChecking || document.hidden) return;
  isChecking = true;
  try {
    connection.version = (
      await request<{ gitVersion: string }>("/version", { signal: AbortSignal.timeout(TIMEOUT_MS) })
    ).gitVersion;
    connection.trouble = "";
  } catch (error) {
    connection.trouble = hasCode(error, 401, 403, 429) ? "" : messageOf(error);
    if (connection.trouble) {
      current.abort();
      current = new AbortController();
    }
  }
  isChecking = false;
}
