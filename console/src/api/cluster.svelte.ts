// Who the user is, and which namespaces are theirs.
import { ignore } from "./errors";
import { create, request } from "./http";
import { insight } from "./insight";
import { discover } from "./kinds.svelte";
import { allowed, reviewAgain } from "./rights.svelte";
import { config } from "./session.svelte";
import { TABLE, type Table } from "./types";

/** A list of "all namespaces" takes a watch for each, if the user's rights are by namespace. */
export const SCOPES_MAX = 50;

class Cluster {
  user = $state("");
  namespaces = $state.raw<string[]>([]);
}
export const cluster = new Cluster();

async function identify() {
  const body = { apiVersion: "authentication.k8s.io/v1", kind: "SelfSubjectReview" };
  const review = await create<{ status: { userInfo: { username: string } } }>(
    "/apis/authentication.k8s.io/v1/selfsubjectreviews",
    body,
  ).catch(ignore(403, 404));
  cluster.user = review?.status.userInfo.username ?? "";
}

async function findNamespaces() {
  const path = `${insight("visiblenamespaces") ?? "/api/v1/namespaces"}?includeObject=None`;
  const table = await request<Table>(path, { accept: TABLE }).catch(ignore(403));
  const guesses = [/^system:serviceaccount:(.+):/.exec(cluster.user)?.[1], config.namespace].filter(
    (name) => name !== undefined,
  );
  cluster.namespaces = table?.rows?.map((row) => String(row.cells[0])) ?? [...new Set(guesses)];
}

export async function readCluster() {
  reviewAgain();
  const [isAdministrator] = await Promise.all([allowed("*", "*.*"), discover(), identify()]);
  // Only the pages of other users must wait for the namespaces.
  if (isAdministrator) findNamespaces().catch(() => undefined);
  else await findNamespaces();
}

/** The namespaces in which to list a kind. An empty name stands for all. */
export async function scopesOf(id: string, namespace: string): Promise<string[]> {
  if (await allowed("list", id, namespace)) return [namespace];
  const candidates = namespace ? [] : cluster.namespaces.slice(0, SCOPES_MAX);
  const answers = await Promise.all(candidates.map((name) => allowed("list", id, name)));
  return candidates.filter((_, at) => answers[at]);
}
