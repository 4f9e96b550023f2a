<script lang="ts">
  import type { Query } from "../api/http";
  import { insight, type Usage } from "../api/insight";
  import { poll } from "../api/live.svelte";
  import type { List } from "../api/types";
  import Card from "../ui/Card.svelte";
  import { bytes, cores, count } from "../ui/format";
  import Lazy from "../ui/Lazy.svelte";
  import Waiting from "../ui/Waiting.svelte";
  import { sumUp } from "./series";
  let { of, namespace = "", query }: { of: "node" | "pod"; namespace?: string; query?: Query } = $props();
  const path = $derived(insight(`${of}usages`, namespace, { ...query, limit: 100 }));
  const usage = poll<List<Usage>>(() => path, 15_000);
</script>

{#if path}
  <Card title="Usage in the last hour">
    {#snippet aside()}{#if usage.value?.items.length}{usage.value.metadata?.continue && "only the first "}{count(
          usage.value.items.length,
          of,
        )}{/if}{/snippet}
    {#if usage.value?.items.length}
      {const { times, cpu, memory } = $derived(sumUp(usage.value.items))}
      <Lazy module={import("./Chart.svelte")}>
        {#snippet loaded(Chart)}
          <div class="padded">
            <Chart label="CPU" {times} values={cpu} format={cores} /><Chart
              label="Memory"
              {times}
              values={memory}
              format={bytes}
            />
          </div>
        {/snippet}
      </Lazy>
    {:else if usage.value}<p class="empty">No samples yet.</p>
    {:else}<Waiting error={usage.error} />{/if}
  </Card>
{/if}

<style>
  div {
    display: grid;
    gap: var(--s5);
    grid-template-columns: 1fr 1fr;
  }
</style>
