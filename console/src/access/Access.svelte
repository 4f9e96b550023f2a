<script lang="ts">
  import type { PolicyRule } from "kubernetes-types/rbac/v1";
  import { cluster } from "../api/cluster.svelte";
  import { create } from "../api/http";
  import { kindById, listableKinds } from "../api/kinds.svelte";
  import { poll } from "../api/live.svelte";
  import { route } from "../shell/route.svelte";
  import Card from "../ui/Card.svelte";
  import Choice from "../ui/Choice.svelte";
  import Filter from "../ui/Filter.svelte";
  import { count, plain } from "../ui/format";
  import Items from "../ui/Items.svelte";
  import Link from "../ui/Link.svelte";
  import Waiting from "../ui/Waiting.svelte";
  import { permits, readGrants } from "./grants";
  import Rules from "./Rules.svelte";

  const VERBS = [
    "get",
    "list",
    "watch",
    "create",
    "update",
    "patch",
    "delete",
    "deletecollection",
    "bind",
    "escalate",
    "impersonate",
  ];
  const resources = listableKinds()
    .flatMap(({ id, subresources }) => [id, ...subresources.map((it) => `${id}/${it}`)])
    .sort();
  const namespace = $derived(route.namespace || (cluster.namespaces[0] ?? "default"));
  const all = poll(
    () => `grants ${route.namespace}`,
    5000,
    (_, options) => readGrants(route.namespace, options),
  );
  const own = poll(
    () => namespace,
    5000,
    (namespace) =>
      create<{ status?: { resourceRules?: PolicyRule[]; incomplete: boolean } }>(
        "/apis/authorization.k8s.io/v1/selfsubjectrulesreviews",
        {
          apiVersion: "authorization.k8s.io/v1",
          kind: "SelfSubjectRulesReview",
          spec: { namespace },
        },
      ),
  );

  const items = $derived.by(() => {
    const [verb, resource, filter] = [route.get("verb"), route.get("resource"), route.get("q").toLowerCase()];
    const kind = kindById(resource.replace(/\/.*/, ""));
    const isBeyondNamespaces = kind && !kind.isNamespaced && kind.id !== "namespaces";
    return all.value?.grants
      .filter(
        ({ subject, role, binding }) =>
          `${subject.name} ${role.name}`.toLowerCase().includes(filter) && !(isBeyondNamespaces && binding.namespace),
      )
      .map((grant) => ({ ...grant, rules: grant.rules?.filter((rule) => permits(rule, verb, resource)) }))
      .filter(({ rules }) => rules?.length !== 0)
      .sort((a, b) => +a.binding.name.includes(":") - +b.binding.name.includes(":"));
  });
</script>

<h1>Access</h1>
<div class="row">
  <Filter label="Filter by subject or role" />
  <Choice label="Verb" name="verb" options={[["", "Any verb"], ...VERBS]} />
  <Choice label="Resource" name="resource" options={[["", "Any resource"], ...resources]} />
</div>
<div class="columns">
  <Card title="Who may">
    {#snippet aside()}{all.value?.isWhole === false ? "only the bindings that you may read" : "by RBAC"}{/snippet}
    <Items {items} error={all.error} empty="No binding that you may read matches.">
      {#snippet item({ subject, role, binding, rules })}
        <div class="row">
          <strong>{plain(subject.name)}</strong><small>
            {subject.kind}
            {subject.namespace && `of ${plain(subject.namespace)}`}
          </small><span class="end">{binding.namespace ? `in ${binding.namespace}` : "everywhere"}</span>
        </div>
        <small><Link to={role} />, by <Link to={binding} /></small>
        {#if rules}<details open={!!route.get("resource")}>
            <summary class="muted"><small>{count(rules.length, "rule")}</small></summary><Rules {rules} />
          </details>
        {:else}<small>The role does not exist, or you may not read it.</small>{/if}
      {/snippet}
    </Items>
  </Card>
  <Card title="Your rights">
    {#snippet aside()}in {namespace}{own.value?.status?.incomplete ? "; there may be more" : ""}{/snippet}
    {#if own.value}<div class="padded"><Rules rules={own.value.status?.resourceRules ?? []} /></div>{:else}<Waiting
        error={own.error}
      />{/if}
  </Card>
</div>
