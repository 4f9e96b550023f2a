<script lang="ts">
  import type { Pod } from "kubernetes-types/core/v1";
  import { type Explanation, insight } from "../api/insight";
  import { request } from "../api/http";
  import { ONCE, poll } from "../api/live.svelte";
  import { nameOf, namespaceOf } from "../api/types";
  import Card from "../ui/Card.svelte";
  import { plain } from "../ui/format";
  import Items from "../ui/Items.svelte";
  import Link from "../ui/Link.svelte";
  import Status from "../ui/Status.svelte";
  let { pod }: { pod: Pod } = $props();
  const message = $derived(pod.status?.conditions?.find((it) => it.type === "PodScheduled")?.message ?? "");
  const path = $derived(insight("explanations", namespaceOf(pod))?.concat("/", nameOf(pod)) ?? "");
  // It takes a large cluster seconds, so it is read again only when the scheduler has other reasons.
  const found = poll(
    () => path && path + message.replace(/\d/g, ""),
    ONCE,
    (_, options) => request<Explanation>(path, options),
  );
  const { nodes, gated, preemption } = $derived<Explanation>(found.value ?? { nodes: [] });
</script>

<Card title="Why it waits">
  {#snippet aside()}{nameOf(pod)}{/snippet}
  {#if gated || !nodes.length}<p class="padded">
      {plain(gated ?? message)}
    </p>{/if}
  {#if preemption}<p class="padded">
      It would fit on {preemption.node} in place of {preemption.victims.join(", ")}.
    </p>{/if}
  {#if nodes.length}
    <Items items={nodes} step={10}>
      {#snippet item({ name, rejection })}
        <div class="row">
          <Link to={{ kind: "Node", name }} /><span class="end">
            <Status text={rejection?.reasons.join(", ") ?? "It fits"} tone={rejection ? "bad" : "good"} />
          </span>
        </div>
      {/snippet}
    </Items>
  {/if}
</Card>
