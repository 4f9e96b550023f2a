// The figures at the top of the overview. Each is `null` if the user may not know it.
import type { ConfigMap } from "kubernetes-types/core/v1";
import type { EndpointSlice } from "kubernetes-types/discovery/v1";
import { scopesOf } from "../api/cluster.svelte";
import { hasCode, ignore, messageOf } from "../api/errors";
import { type Options, request, send } from "../api/http";
import { insight, type Summary } from "../api/insight";
import { listPath } from "../api/kinds.svelte";
import { type List, TABLE, type Table } from "../api/types";
import { number, type Tone } from "../ui/format";

export interface Figure {
  value: string;
  note: string;
  tone: Tone;
}
/** Without summaries, only so many pods are counted. */
const COUNTED_MAX = 2000;

function share(well: number, all: number, word: string, tone: Tone): Figure {
  const value = `${number(well)} / ${number(all)}`;
  return well < all
    ? { value, note: `${number(all - well)} not ${word}`, tone }
    : all
      ? { value, note: `All ${word}`, tone: "good" }
      : { value, note: "None", tone: "idle" };
}

export async function readPods(namespace: string, options: Options): Promise<Figure | null> {
  const summaries = insight("summaries", namespace);
  if (summaries) {
    const active = (await request<List<Summary>>(summaries, options)).items.filter(
      ({ key }) => key !== "Succeeded" && key !== "Failed",
    );
    const sum = (field: "ready" | "count") => active.reduce((sum, it) => sum + it[field], 0);
    return share(sum("ready"), sum("count"), "ready", "warn");
  }
  const query = {
    includeObject: "None",
    limit: COUNTED_MAX,
    fieldSelector: "status.phase!=Succeeded,status.phase!=Failed",
  };
  const paths = (await scopesOf("pods", namespace)).flatMap((scope) => listPath("pods", scope, query) ?? []);
  const tables = await Promise.all(paths.map((path) => request<Table>(path, { ...options, accept: TABLE })));
  if (tables.some((table) => table.metadata?.continue))
    return { value: `${number(COUNTED_MAX)}+`, note: "Not counted", tone: "idle" };
  const rows = tables.flatMap((table) => table.rows ?? []);
  return paths.length
    ? share(rows.filter(({ cells }) => /^(\d+)\/\1$/.test(String(cells[1]))).length, rows.length, "ready", "warn")
    : null;
}

export async function readNodes(path: string, options: Options): Promise<Figure> {
  const rows = (await request<Table>(path, { ...options, accept: TABLE })).rows ?? [];
  return share(rows.filter(({ cells }) => String(cells[1]).startsWith("Ready")).length, rows.length, "ready", "bad");
}

/** The API servers that are endpoints of the Service `kubernetes`, out of the machines that should be. */
export async function readMasters(_: string, options: Options): Promise<Figure | null> {
  const get = <T>(path: string, accept?: string) => request<T>(path, { ...options, accept }).catch(ignore(403, 404));
  const [slice, roster, nodes] = await Promise.all([
    get<EndpointSlice>("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes"),
    get<List<ConfigMap>>("/api/v1/namespaces/kube-system/configmaps?fieldSelector=metadata.name=keelson-masters"),
    get<Table>("/api/v1/nodes?labelSelector=node-role.kubernetes.io/control-plane&includeObject=None", TABLE),
  ]);
  const serving = slice?.endpoints?.length ?? 0;
  const expected = Object.keys(roster?.items[0]?.data ?? {}).length || (nodes?.rows?.length ?? 0);
  return slice ? share(serving, Math.max(serving, expected), "serving", "bad") : null;
}

export async function readDatastore(path: string, options: Options): Promise<Figure | null> {
  const checks = await send(path, options).then(
    (response) => response.text(),
    (error: unknown) => (hasCode(error, 500) ? messageOf(error) : ignore(403, 404)(error)),
  );
  if (checks?.includes("[-]etcd")) return { value: "Failing", note: "Its check fails", tone: "bad" };
  return checks?.includes("[+]etcd") ? { value: "Healthy", note: "Its check passes", tone: "good" } : null;
}
