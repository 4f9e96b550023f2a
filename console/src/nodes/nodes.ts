// What a node holds, without any request.
import type { Node, Pod, PodSpec, ResourceRequirements } from "kubernetes-types/core/v1";
import { quantity } from "../ui/format";

export function nodeState({ spec, status }: Node): string {
  const isReady = status?.conditions?.some((it) => it.type === "Ready" && it.status === "True");
  return (isReady ? "Ready" : "NotReady") + (spec?.unschedulable ? ", SchedulingDisabled" : "");
}

/** What the scheduler counts for a pod: sidecars run beside all that follows them, other init containers one by one. */
export function requestOf(
  spec: (PodSpec & { resources?: ResourceRequirements }) | undefined,
  resource: string,
): number {
  const of = (it?: { resources?: ResourceRequirements }) => quantity(it?.resources?.requests?.[resource]);
  let [running, peak] = [0, 0];
  for (const container of spec?.initContainers ?? []) {
    peak = Math.max(peak, running + of(container));
    if (container.restartPolicy === "Always") running += of(container);
  }
  for (const container of spec?.containers ?? []) running += of(container);
  return (of(spec) || Math.max(running, peak)) + quantity(spec?.overhead?.[resource]);
}

const controllerOf = (pod: Pod) => pod.metadata?.ownerReferences?.find((owner) => owner.controller);
export const staysOnDrain = (pod: Pod) =>
  controllerOf(pod)?.kind === "DaemonSet" || !!pod.metadata?.annotations?.["kubernetes.io/config.mirror"];

/** What `kubectl drain` would want a flag for. */
export function lossOnDrain(pod: Pod): string {
  if (pod.status?.phase === "Succeeded" || pod.status?.phase === "Failed") return "";
  return !controllerOf(pod)
    ? "Nothing will create it again"
    : pod.spec?.volumes?.some((volume) => volume.emptyDir)
      ? "Loses the files in its emptyDir"
      : "";
}
