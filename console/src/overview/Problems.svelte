<script lang="ts">
  import type { Problem as Item } from "../api/insight";
  import { emptyText } from "../api/rights.svelte";
  import { nameOf } from "../api/types";
  import Card from "../ui/Card.svelte";
  import Items from "../ui/Items.svelte";
  import Problem from "./Problem.svelte";
  let { namespace = "", items, error }: { namespace?: string; items?: Item[]; error?: unknown } = $props();
</script>

<Card title="Problems">
  {#snippet aside()}{[...Map.groupBy(items ?? [], (it) => it.severity)]
      .map(([severity, all]) => `${all.length} ${severity}`)
      .join(" · ")}{/snippet}
  <Items {items} {error} step={10} key={nameOf} empty={emptyText(namespace, "Nothing is broken.")}>
    {#snippet item(problem)}<Problem {problem} />{/snippet}
  </Items>
</Card>
