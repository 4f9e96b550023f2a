<!-- @component What a node's pods use and have requested, out of what it offers. -->
<script lang="ts">
  import type { Node, Pod } from "kubernetes-types/core/v1";
  import { listPath } from "../api/kinds.svelte";
  import { poll } from "../api/live.svelte";
  import { can } from "../api/rights.svelte";
  import { type List, nameOf } from "../api/types";
  import { bytes, cores, number, quantity } from "../ui/format";
  import { requestOf } from "./nodes";

  let { node }: { node: Node } = $props();
  const fieldSelector = $derived(`spec.nodeName=${nameOf(node)},status.phase!=Succeeded,status.phase!=Failed`);
  const pods = poll<List<Pod>>(
    () => can("list", "pods") && listPath("pods", "", { fieldSelector, resourceVersion: 0 }),
    5000,
  );
  const metrics = poll<{ usage: Record<string, string> }>(
    () => listPath("nodes.metrics.k8s.io")?.concat("/", nameOf(node)),
    15_000,
  );
  const of = (resource: string) => ({
    used: metrics.value && quantity(metrics.value.usage[resource]),
    requested: pods.value?.items.reduce((sum, pod) => sum + requestOf(pod.spec, resource), 0),
  });
</script>

{#snippet meters(title: string, format: (value: number) => string, values: Record<string, number | undefined>)}
  {const all = $derived(quantity(node.status?.allocatable?.[title.toLowerCase()]))}
  <div class="meters" role="group" aria-label={title}>
    <p>{title} <span class="muted">of {format(all)}</span></p>
    {#each Object.entries(values) as [label, value] (label)}
      {const share = $derived(Math.min(1, (value ?? 0) / all || 0))}
      <span class="muted">{label}</span>
      <div class={["bar", share > 0.95 ? "bad" : share > 0.85 ? "warn" : "idle"]}>
        <i style:width="{share * 100}%"></i>
      </div>
      <span>{value === undefined ? "–" : format(value)}</span>
    {/each}
  </div>
{/snippet}
<div class="all">
  {@render meters("CPU", cores, of("cpu"))}{@render meters("Memory", bytes, of("memory"))}{@render meters(
    "Pods",
    number,
    { placed: pods.value?.items.length },
  )}
</div>

<style>
  .all {
    align-items: start;
    display: grid;
    gap: var(--s3) var(--s5);
    grid-template-columns: repeat(auto-fit, minmax(240px, 1fr));
  }
  .meters {
    align-items: center;
    display: grid;
    font-size: var(--small);
    gap: 0 var(--s2);
    grid-template-columns: 64px 1fr 56px;
  }
  p {
    grid-column: span 3;
  }
  .bar {
    background: var(--raised);
    border-radius: 3px;
    overflow: hidden;
  }
  i {
    background: var(--tone);
    display: block;
    height: 6px;
  }
</style>
