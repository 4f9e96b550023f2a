import type { ListMeta, ObjectMeta } from "kubernetes-types/meta/v1";

export interface KubeObject {
  apiVersion?: string;
  kind?: string;
  metadata?: ObjectMeta;
}
export interface List<T> {
  metadata?: ListMeta;
  items: T[];
  warnings?: string[];
}
export interface Table {
  metadata?: ListMeta;
  columnDefinitions?: { name: string; type: string; priority?: number }[] | null;
  rows: { cells: unknown[]; object?: KubeObject }[] | null;
}
/** An object as Events, owners and the insight group name it. */
export interface Reference {
  kind?: string;
  name?: string;
  namespace?: string;
  apiVersion?: string;
  group?: string;
}

export const TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io";
export const LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration";
export const nameOf = (object: KubeObject) => object.metadata?.name ?? "";
export const namespaceOf = (object: KubeObject) => object.metadata?.namespace ?? "";
export const isRecord = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value);

/** A field of a value of any shape. A key such as `constructor` finds nothing inherited. */
export function dig(value: unknown, ...path: string[]): unknown {
  return path.reduce((at, key) => (isRecord(at) && Object.hasOwn(at, key) ? at[key] : undefined), value);
}
