// The fields of a kind that people look for first.
import type { Node, Pod } from "kubernetes-types/core/v1";
import { dig, type KubeObject } from "../api/types";
import { requestOf } from "../nodes/nodes";
import { bytes, cores } from "../ui/format";
import { templateOf, WITH_PODS, type Workload } from "./workloads";

function ofNode({ spec, status }: Node) {
  const info = status?.nodeInfo;
  return {
    Addresses: status?.addresses?.map(({ address }) => address),
    "Pod range": spec?.podCIDRs,
    System: [info?.osImage, info?.kernelVersion, info?.architecture],
    Versions: [info?.kubeletVersion, info?.containerRuntimeVersion],
    Taints: spec?.taints?.map(({ key, value, effect }) => `${key}${value ? `=${value}` : ""}:${effect}`),
  };
}

function ofWorkload(id: string, object: Workload) {
  const [{ spec }, pod] = [object, templateOf(id, object)?.spec];
  const [cpu, memory] = [requestOf(pod, "cpu"), requestOf(pod, "memory")];
  return {
    Addresses: (object as Pod).status?.podIPs?.map(({ ip }) => ip),
    Schedule: [spec?.schedule, spec?.timeZone, spec?.suspend && "suspended"],
    Updates: [spec?.strategy?.type ?? dig(spec, "updateStrategy", "type"), spec?.paused && "paused"],
    [id === "pods" ? "Requests" : "Each pod requests"]: [
      cpu && `CPU ${cores(cpu)}`,
      memory && `memory ${bytes(memory)}`,
    ],
  };
}

export function factsOf(id: string, object: KubeObject): [name: string, text: string][] {
  const facts: Record<string, unknown[] | undefined> =
    id === "nodes" ? ofNode(object as Node) : WITH_PODS.includes(id) ? ofWorkload(id, object) : {};
  return Object.entries(facts).flatMap(([name, parts]) =>
    parts?.some(Boolean) ? [[name, parts.filter(Boolean).join(", ")]] : [],
  );
}
