// Lists in pages, then watches, and begins again when it must.
import type { ListMeta } from "kubernetes-types/meta/v1";
import { checkConnection, untilLost } from "./connection.svelte";
import { ApiError, hasCode, isTransient } from "./errors";
import { type Query, request, sleep, withQuery } from "./http";
import { readLines } from "./stream";

/** The first page is short, so that the first rows show at once. */
const FIRST_PAGE = 200;
const PAGE = 1000;
const RETRY_MS = 1000;
const RELIST_MS = 5000;

export interface Sink<Page, Item> {
  accept?: string;
  listQuery?: Query;
  /** Returns false to do without the further pages. */
  page(page: Page, isFirst: boolean, isLast: boolean): boolean;
  change(item: Item, isDeleted: boolean): void;
  fail(error: unknown): void;
}
interface Versioned {
  metadata?: ListMeta;
}

export async function follow<Page extends Versioned, Item extends Versioned>(
  path: string,
  signal: AbortSignal,
  sink: Sink<Page, Item>,
) {
  const { accept = "application/json" } = sink;
  let resourceVersion: string | undefined;

  async function list() {
    for (let token: string | undefined; ;) {
      const query = { limit: token ? PAGE : FIRST_PAGE, continue: token, ...sink.listQuery };
      const page: Page = await request<Page>(withQuery(path, query), { accept, signal: untilLost(signal) });
      const next = page.metadata?.continue;
      if (!sink.page(page, !token, !next) || !next) return page.metadata?.resourceVersion;
      token = next;
    }
  }

  function take(line: string) {
    const { type, object } = JSON.parse(line) as { type: string; object: Item };
    if (type === "ERROR") throw new ApiError(410, "The watch has expired.");
    resourceVersion = object.metadata?.resourceVersion ?? resourceVersion;
    if (type !== "BOOKMARK") sink.change(object, type === "DELETED");
  }

  while (!signal.aborted) {
    let pause = RETRY_MS;
    try {
      resourceVersion ||= await list();
      if (resourceVersion)
        await readLines(
          withQuery(path, { watch: true, allowWatchBookmarks: true, resourceVersion }),
          accept,
          signal,
          take,
        );
      else pause = RELIST_MS;
    } catch (error) {
      if (signal.aborted) return;
      // What can be listed but not watched is listed again and again.
      if (!resourceVersion && !hasCode(error, 410)) sink.fail(error);
      if (isTransient(error)) void checkConnection();
      else [resourceVersion, pause] = [undefined, hasCode(error, 410) ? RETRY_MS : RELIST_MS];
    }
    await sleep(pause, signal);
  }
}

/** Runs `work` once for many calls, and leaves the tab most of its time. */
export function coalesce(work: () => void): () => void {
  let [isDue, pause] = [false, 0];
  return () => {
    if (isDue) return;
    isDue = true;
    setTimeout(() => {
      const began = performance.now();
      isDue = false;
      work();
      pause = 30 + 3 * (performance.now() - began);
    }, pause);
  };
}
