// Who may do what, by the RBAC objects that the user can read.
import type { PolicyRule, Role, RoleBinding } from "kubernetes-types/rbac/v1";
import { scopesOf } from "../api/cluster.svelte";
import { type Options, request } from "../api/http";
import { listPath } from "../api/kinds.svelte";
import { allowed } from "../api/rights.svelte";
import { type List, nameOf, namespaceOf } from "../api/types";

export async function readGrants(namespace: string, options: Options) {
  let isWhole = true;
  async function read<T>(plural: string): Promise<T[]> {
    const [local, global] = [`${plural}.rbac.authorization.k8s.io`, `cluster${plural}.rbac.authorization.k8s.io`];
    const [scopes, seesCluster] = await Promise.all([scopesOf(local, namespace), allowed("list", global)]);
    isWhole &&= seesCluster && scopes[0] === namespace;
    const paths = [seesCluster && listPath(global), ...scopes.map((scope) => listPath(local, scope))];
    return (await Promise.all(paths.flatMap((path) => (path ? request<List<T>>(path, options) : [])))).flatMap(
      (list) => list.items,
    );
  }
  const [roles, bindings] = await Promise.all([read<Role>("roles"), read<RoleBinding>("rolebindings")]);
  const rules = new Map(roles.map((role) => [`${namespaceOf(role)}/${nameOf(role)}`, role.rules ?? []]));
  const grants = bindings.flatMap((it) => {
    const binding = {
      kind: namespaceOf(it) ? "RoleBinding" : "ClusterRoleBinding",
      name: nameOf(it),
      namespace: namespaceOf(it),
    };
    const role = { ...it.roleRef, namespace: it.roleRef.kind === "Role" ? binding.namespace : "" };
    return (it.subjects ?? []).map((subject) => ({
      subject,
      binding,
      role,
      rules: rules.get(`${role.namespace}/${role.name}`),
    }));
  });
  return { grants, isWhole };
}

/** An empty verb or resource matches any. The resource is written as `deployments.apps/scale`. */
export function permits(rule: PolicyRule, verb: string, id: string): boolean {
  const [, resource = "", group = "", subresource = ""] = /^([^./]*)\.?([^/]*)(.*)$/.exec(id) ?? [];
  const has = (list: string[] | undefined, ...values: string[]) =>
    ["*", ...values].some((value) => list?.includes(value));
  return (
    (!verb || has(rule.verbs, verb)) &&
    (!id || (has(rule.apiGroups, group) && has(rule.resources, resource + subresource, `*${subresource}`)))
  );
}
