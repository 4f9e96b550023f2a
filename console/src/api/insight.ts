// The group that only Keelson serves.
import type { Query } from "./http";
import { INSIGHT, kindById, listPath } from "./kinds.svelte";
import type { KubeObject, Reference } from "./types";

export interface Problem extends KubeObject {
  severity: "critical" | "warning" | "info";
  reason: string;
  message: string;
  nextStep: string;
  object: Reference;
  affected: Reference[];
  podCount: number;
}
export interface Change extends KubeObject {
  revision: number | null;
  previousRevision: number;
  time: string;
  user: string;
  action: string;
  class: string;
  summary: string;
  object: Reference;
  diff?: string;
  before?: KubeObject | null;
  after?: KubeObject | null;
}
export interface Usage {
  times: number[];
  cpuMicrocores: number[];
  memoryBytes: number[];
}
export interface Summary {
  key: string;
  count: number;
  ready: number;
}
export interface SearchResult {
  object: Reference;
  field: string;
  text: string;
}
export interface Explanation {
  message?: string;
  gated?: string;
  preemption?: { node: string; victims: string[] };
  nodes: { name: string; rejection?: { reasons: string[] } }[];
}

/** The path of a resource, if the cluster serves it. */
export const insight = (plural: string, namespace = "", query: Query = {}) =>
  listPath(`${plural}.${INSIGHT}`, namespace, query);

/** A kind that is only computed, such as PodMetrics, has none. */
export const hasHistory = (id?: string) => !!insight("changes") && (!id || !!kindById(id)?.verbs.includes("delete"));
