// What belongs to a workload: its ReplicaSets or Jobs, its pods, and what leads to them.
import type { Pod, Service } from "kubernetes-types/core/v1";
import type { Ingress } from "kubernetes-types/networking/v1";
import { listPath } from "../api/kinds.svelte";
import { watchList } from "../api/live.svelte";
import { can } from "../api/rights.svelte";
import { type KubeObject, nameOf, namespaceOf } from "../api/types";
import { isOwnedBy, revisionOf, selectorOf, templateOf, type Use, usesOf, WITH_PODS, type Workload } from "./workloads";

type Source = () => { id: string; object?: Workload | null };
export type Family = ReturnType<typeof watchFamily>;
const newestFirst = (a: KubeObject, b: KubeObject) =>
  revisionOf(b) - revisionOf(a) ||
  Date.parse(b.metadata?.creationTimestamp ?? "") - Date.parse(a.metadata?.creationTimestamp ?? "");

export function watchFamily(source: Source) {
  const { id, object } = $derived(source());
  const namespace = $derived(namespaceOf(object ?? {}));
  const own = $derived(object && WITH_PODS.includes(id) ? selectorOf(id, object) : "");
  const middle = $derived(id === "deployments.apps" ? "replicasets.apps" : id === "cronjobs.batch" && "jobs.batch");
  const candidates = watchList<Workload>(
    () => !!object && middle && listPath(middle, namespace, { labelSelector: own }),
  );
  const groups = $derived((candidates.value ?? []).filter((it) => isOwnedBy(it, object ?? {})).sort(newestFirst));
  const selector = $derived(id === "cronjobs.batch" && groups.length ? `job-name in (${groups.map(nameOf)})` : own);
  const pods = watchList<Pod>(() => selector && listPath("pods", namespace, { labelSelector: selector }));
  // Another workload's pods may have the same labels.
  const isMine = (pod: Pod) =>
    id === "services" || !!candidates.error || [object ?? {}, ...groups].some((owner) => isOwnedBy(pod, owner));
  const mine = $derived(id === "pods" && object ? [object as Pod] : selector ? pods.value?.filter(isMine) : []);
  return {
    get groups() {
      return groups;
    },
    get pods() {
      return mine;
    },
    get error() {
      return pods.error;
    },
    get selector() {
      return selector;
    },
  };
}

/** Services, Ingresses, volumes and configuration. */
export function watchRelated(source: Source, family: () => Family): () => Use[] {
  const { id, object } = $derived(source());
  const namespace = $derived(namespaceOf(object ?? {}));
  const pathOf = (other: string) =>
    WITH_PODS.includes(id) && can("list", other, namespace) && listPath(other, namespace);
  const services = watchList<Service>(() => id !== "services" && pathOf("services"));
  const ingresses = watchList<Ingress>(() => pathOf("ingresses.networking.k8s.io"));

  const related = $derived.by(() => {
    if (!object || !WITH_PODS.includes(id)) return [];
    const template = templateOf(id, object);
    const selecting = (services.value ?? []).filter(
      ({ spec }) =>
        spec?.selector &&
        Object.entries(spec.selector).every(([key, value]) => template?.metadata?.labels?.[key] === value),
    );
    const names = (id === "services" ? [object] : selecting).map(nameOf);
    const routes = (ingresses.value ?? []).flatMap(({ metadata, spec }) =>
      [
        { backend: spec?.defaultBackend, note: "default backend" },
        ...(spec?.rules ?? []).flatMap(({ host = "*", http }) =>
          (http?.paths ?? []).map(({ backend, path = "" }) => ({ backend, note: host + path })),
        ),
      ]
        .filter(({ backend }) => names.includes(backend?.service?.name ?? ""))
        .map(({ note }) => ({ kind: "Ingress", name: metadata?.name, note })),
    );
    const all = [
      ...routes,
      ...selecting.map(({ metadata, spec }) => ({
        kind: "Service",
        name: metadata?.name,
        note: `${spec?.clusterIP ?? ""}:${spec?.ports?.map(({ port }) => port) ?? ""}`,
      })),
      // Only the pods of a StatefulSet name its claims.
      ...[template, ...(id === "statefulsets.apps" ? (family().pods ?? []) : [])].flatMap((it) => usesOf(it?.spec)),
    ];
    return [...Map.groupBy(all, (it) => `${it.kind} ${it.name}`).values()].map((same) => ({
      ...same[0],
      namespace,
      note: [...new Set(same.map((it) => it.note))].join(", "),
    }));
  });
  return () => related;
}
