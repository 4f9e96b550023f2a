// The address holds all that a view depends on: `#/pods/shop/web-0?tab=logs&q=timeout`.
import { type Query, withQuery } from "../api/http";
import { kindOf } from "../api/kinds.svelte";
import type { Reference } from "../api/types";

function decode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

class Route {
  hash = $state(location.hash);
  readonly path = $derived(/^#\/([^?]*)/.exec(this.hash)?.[1] ?? "");
  readonly parts = $derived(this.path.split("/").map(decode));
  private readonly query = $derived(Object.fromEntries(new URLSearchParams(/\?.*/.exec(this.hash)?.[0])));
  /** The chosen namespace, or empty for all. */
  readonly namespace = $derived(this.get("ns"));

  get(name: string): string {
    return this.query[name] ?? "";
  }

  /** Changes parameters without a new entry in the browser's history. */
  set(query: Query) {
    this.hash = withQuery(`#/${this.path}`, { ...this.query, ...query });
    history.replaceState(null, "", this.hash);
  }
}
export const route = new Route();
addEventListener("hashchange", () =>
  location.hash.startsWith("#code=") ? location.reload() : (route.hash = location.hash),
);

export const href = (parts: string[], query: Query = {}) =>
  withQuery(`#/${parts.map((part) => encodeURIComponent(part.toWellFormed())).join("/")}`, {
    ns: route.namespace,
    ...query,
  });

export function objectHref(to: Reference, query?: Query): string | undefined {
  const kind = kindOf(to);
  return kind && to.name
    ? href([kind.id, ...(kind.isNamespaced ? [to.namespace || "default"] : []), to.name], query)
    : undefined;
}

export function go(to: string | undefined) {
  if (to) location.hash = to;
}
