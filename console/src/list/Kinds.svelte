<script lang="ts">
  import { listableKinds, titleOf } from "../api/kinds.svelte";
  import { canHere } from "../shell/pages";
  import { href, route } from "../shell/route.svelte";
  import Filter from "../ui/Filter.svelte";
  import Items from "../ui/Items.svelte";
  const kinds = $derived(
    listableKinds().filter(
      (kind) =>
        [kind.id, ...kind.shortNames].join(" ").includes(route.get("q").toLowerCase()) && canHere("list", kind.id),
    ),
  );
</script>

<h1>All kinds</h1>
<div class="row"><Filter label="Filter" /></div>
<div class="panel">
  <Items items={[...Map.groupBy(kinds, (kind) => kind.group)]} step={200} empty="No kind that you may list matches.">
    {#snippet item([group, kinds])}
      <small>{group || "core"}</small>
      <div class="kinds">
        {#each kinds as kind (kind.id)}<a class="clip" href={href([kind.id])}>{titleOf(kind)}</a>{/each}
      </div>
    {/snippet}
  </Items>
</div>

<style>
  .kinds {
    display: grid;
    gap: var(--s1) var(--s4);
    grid-template-columns: repeat(auto-fill, minmax(240px, 1fr));
  }
</style>
