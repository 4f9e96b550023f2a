// What pods and their owners mean, without any request.
import type { DaemonSetStatus, DeploymentSpec, DeploymentStatus } from "kubernetes-types/apps/v1";
import type { CronJobSpec } from "kubernetes-types/batch/v1";
import type { ContainerStatus, Pod, PodSpec, PodTemplateSpec } from "kubernetes-types/core/v1";
import type { LabelSelector } from "kubernetes-types/meta/v1";
import type { KubeObject, Reference } from "../api/types";

export interface Workload extends KubeObject {
  spec?: Partial<DeploymentSpec & CronJobSpec>;
  status?: Partial<DeploymentStatus & DaemonSetStatus>;
}

export const ROLLING = ["deployments.apps", "statefulsets.apps", "daemonsets.apps"];
export const WITH_PODS = [
  ...ROLLING,
  "replicasets.apps",
  "replicationcontrollers",
  "jobs.batch",
  "cronjobs.batch",
  "services",
  "pods",
];
export const REVISION = "deployment.kubernetes.io/revision";
export const revisionOf = (object: KubeObject & { revision?: number }) =>
  object.revision ?? Number(object.metadata?.annotations?.[REVISION] ?? 0);
export const isOwnedBy = (object: KubeObject, owner: KubeObject) =>
  !!object.metadata?.ownerReferences?.some(({ uid }) => uid === owner.metadata?.uid);

export function selectorOf(id: string, { spec }: Workload): string {
  // The selectors of the core group are plain maps.
  const { matchLabels, matchExpressions } = ((id.includes(".") ? spec?.selector : { matchLabels: spec?.selector }) ??
    {}) as LabelSelector;
  const terms = (matchExpressions ?? []).map(({ key, operator, values }) =>
    operator === "Exists"
      ? key
      : operator === "DoesNotExist"
        ? `!${key}`
        : `${key} ${operator.toLowerCase()} (${values})`,
  );
  return [...Object.entries(matchLabels ?? {}).map((pair) => pair.join("=")), ...terms].join();
}

export function templateOf(id: string, object: Workload): PodTemplateSpec | undefined {
  return id === "pods" ? (object as PodTemplateSpec) : (object.spec?.jobTemplate ?? object).spec?.template;
}

export function containersOf({ spec, status }: Pod) {
  const statuses = [
    status?.initContainerStatuses,
    status?.containerStatuses,
    status?.ephemeralContainerStatuses,
  ].flatMap((all) => all ?? []);
  return Object.entries({ init: spec?.initContainers, "": spec?.containers, debug: spec?.ephemeralContainers }).flatMap(
    ([role, all]) =>
      (all ?? []).map((container) => ({
        ...container,
        role,
        status: statuses.find(({ name }) => name === container.name),
      })),
  );
}

export function containerState({ state }: Partial<ContainerStatus> = {}): string {
  return state?.running
    ? "Running"
    : state?.terminated
      ? (state.terminated.reason ?? `ExitCode:${state.terminated.exitCode}`)
      : (state?.waiting?.reason ?? "Pending");
}

export function podState(pod: Pod): string {
  const { phase = "Pending", reason, conditions = [] } = pod.status ?? {};
  if (pod.metadata?.deletionTimestamp) return "Terminating";
  if (phase === "Succeeded") return "Completed";
  if (conditions.some((it) => it.type === "Ready" && it.status === "True")) return "Running";
  const unplaced = conditions.find((it) => it.type === "PodScheduled" && it.status === "False")?.reason;
  const waiting = containersOf(pod)
    .map(({ status }) => containerState(status))
    .find((state) => state !== "Running" && state !== "Completed");
  return reason ?? unplaced ?? waiting ?? (phase === "Running" ? "NotReady" : phase);
}

/** Of a kind that keeps a number of pods running. */
export function readiness({ spec, status = {} }: Workload) {
  const [ready, wanted] = [
    status.numberReady ?? status.readyReplicas ?? 0,
    status.desiredNumberScheduled ?? spec?.replicas ?? 0,
  ];
  const isUpdating =
    (status.updatedNumberScheduled ?? status.updatedReplicas ?? wanted) < wanted || (status.replicas ?? 0) > wanted;
  return {
    text: `${ready} of ${wanted} ready${isUpdating ? ", updating" : ""}`,
    tone: !wanted ? "idle" : !ready ? "bad" : ready < wanted || isUpdating ? "warn" : "good",
  } as const;
}

export type Use = Reference & { note: string };

/** The volumes and the configuration that a pod names. */
export function usesOf(spec?: PodSpec): Use[] {
  const [uses, containers] = [[] as Use[], containersOf({ spec })];
  const add = (kind: string, name: string | undefined, note: string) => name && uses.push({ kind, name, note });
  // Every pod gets the volume of its token.
  for (const volume of (spec?.volumes ?? []).filter(({ name }) => !name.startsWith("kube-api-access-"))) {
    const note =
      containers.flatMap((it) => it.volumeMounts ?? []).find(({ name }) => name === volume.name)?.mountPath ??
      "not mounted";
    const before = uses.length;
    add("PersistentVolumeClaim", volume.persistentVolumeClaim?.claimName, note);
    add("ConfigMap", volume.configMap?.name, note);
    add("Secret", volume.secret?.secretName, note);
    for (const { configMap, secret } of volume.projected?.sources ?? [])
      add(secret ? "Secret" : "ConfigMap", (secret ?? configMap)?.name, note);
    if (uses.length === before) add(Object.keys(volume).find((key) => key !== "name") ?? "volume", volume.name, note);
  }
  for (const { env = [], envFrom = [] } of containers) {
    for (const { configMapRef, secretRef } of envFrom)
      add(secretRef ? "Secret" : "ConfigMap", (secretRef ?? configMapRef)?.name, "environment");
    for (const { name, valueFrom: from } of env)
      add(from?.secretKeyRef ? "Secret" : "ConfigMap", (from?.secretKeyRef ?? from?.configMapKeyRef)?.name, `$${name}`);
  }
  for (const { name } of spec?.imagePullSecrets ?? []) add("Secret", name, "pulls images");
  if (spec?.serviceAccountName !== "default") add("ServiceAccount", spec?.serviceAccountName, "identity");
  return uses;
}
