// What the cluster serves, from aggregated discovery.
import { type Query, request, withQuery } from "./http";
import type { Reference } from "./types";

export interface Kind {
  /** As kubectl takes it: `pods`, `deployments.apps`. */
  id: string;
  kind: string;
  plural: string;
  group: string;
  apiVersion: string;
  isNamespaced: boolean;
  verbs: string[];
  shortNames: string[];
  subresources: string[];
}
interface Resource {
  resource: string;
  responseKind?: { kind: string };
  scope: string;
  verbs?: string[];
  shortNames?: string[];
  subresources?: { subresource: string }[];
}
interface Discovery {
  items?: { metadata?: { name?: string }; versions?: { version: string; resources?: Resource[] }[] }[];
}

export const INSIGHT = "insight.keelson.io";
const accept =
  ["v2", "v2beta1"].map((v) => `application/json;g=apidiscovery.k8s.io;v=${v};as=APIGroupDiscoveryList,`).join("") +
  "application/json";
let known = $state.raw(new Map<string, Kind>());

export async function discover() {
  const found = new Map<string, Kind>();
  for (const { items } of await Promise.all(["/api", "/apis"].map((path) => request<Discovery>(path, { accept })))) {
    if (!items) throw new Error("The console needs Kubernetes 1.27 or newer.");
    for (const { metadata, versions = [] } of items) {
      const group = metadata?.name ?? "";
      // The preferred version comes first.
      for (const { version, resources = [] } of versions.toReversed()) {
        for (const { resource: plural, responseKind, scope, verbs, shortNames = [], subresources = [] } of resources) {
          const [id, apiVersion] = group ? [`${plural}.${group}`, `${group}/${version}`] : [plural, version];
          found.set(id, {
            id,
            kind: responseKind?.kind ?? plural,
            plural,
            group,
            apiVersion,
            isNamespaced: scope === "Namespaced",
            verbs: verbs ?? [],
            shortNames,
            subresources: subresources.map((it) => it.subresource),
          });
        }
      }
    }
  }
  if (JSON.stringify([...found]) !== JSON.stringify([...known])) known = found;
}

export const kindById = (id: string) => known.get(id);
export const listableKinds = () =>
  [...known.values()].filter((kind) => kind.verbs.includes("list") && kind.group !== INSIGHT);

/** Where a reference has no group, the built-in kind is meant. */
export function kindOf({
  kind,
  apiVersion,
  group = apiVersion?.replace(/\/?[^/]*$/, ""),
}: Reference): Kind | undefined {
  return [...known.values()].find((it) => it.kind === kind && it.group === (group ?? it.group));
}

/** `NetworkPolicies` */
export function titleOf({ kind, plural }: Kind): string {
  return [...plural].map((letter, at) => (kind[at]?.toLowerCase() === letter ? kind[at] : letter)).join("");
}

/** A name from a link must not lead to another path. */
const segment = (name: string) => encodeURIComponent(/^\.\.?$/.test(name) ? `${name} ` : name.replaceAll("/", " "));

export function pathOf(kind: Kind, namespace = "", name = ""): string {
  const scope = kind.isNamespaced && namespace ? ["namespaces", namespace] : [];
  return [
    "",
    kind.group ? "apis" : "api",
    ...kind.apiVersion.split("/"),
    ...scope,
    kind.plural,
    ...(name ? [name] : []),
  ]
    .map(segment)
    .join("/");
}

/** The path of a list, if the cluster serves it. */
export function listPath(id: string, namespace = "", query: Query = {}): string | undefined {
  const kind = known.get(id);
  return kind && withQuery(pathOf(kind, namespace), query);
}

export const podPath = (namespace: string, name: string) =>
  `/api/v1/namespaces/${segment(namespace)}/pods/${segment(name)}`;
