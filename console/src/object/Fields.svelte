<!-- @component A tree of any values. Few branches are open at first, so a huge object costs little. -->
<script lang="ts">
  import { SvelteMap } from "svelte/reactivity";
  import { plain } from "../ui/format";
  import Fields from "./Fields.svelte";
  let { value, levels }: { value: object; levels: number } = $props();
  const ENTRIES_MAX = 200;
  const TEXT_MAX = 1000;
  const entries = $derived(Object.entries(value) as [string, unknown][]);
  const toggled = new SvelteMap<string, boolean>();
  const isBranch = (item: unknown): item is object =>
    typeof item === "object" &&
    item !== null &&
    (Array.isArray(item) ? item.some((it) => typeof it === "object") : Object.keys(item).length > 0);
  function leaf(item: unknown) {
    const text = typeof item === "string" ? item : JSON.stringify(item);
    return plain(text.slice(0, TEXT_MAX)) + (text.length > TEXT_MAX ? "…" : "");
  }
</script>

{#if entries.length}
  <ul>
    {#each entries.slice(0, ENTRIES_MAX) as [key, item] (key)}
      <li>
        {#if isBranch(item)}
          {const open = $derived(toggled.get(key) ?? (levels > 0 && entries.length < 16 && key !== "conditions"))}
          <details {open} ontoggle={(event) => toggled.set(key, event.currentTarget.open)}>
            <summary>{leaf(key)}</summary>
            {#if open}<div><Fields value={item} levels={levels - (entries.length > 4 ? 2 : 1)} /></div>{/if}
          </details>
        {:else}<span class="muted">{leaf(key)}:</span> {leaf(item)}{/if}
      </li>
    {/each}
    {#if entries.length > ENTRIES_MAX}<li class="muted">The YAML has the rest.</li>{/if}
  </ul>
{/if}

<style>
  ul {
    font: var(--small) / 24px var(--mono);
  }
  div {
    border-left: 1px solid var(--line);
    margin-left: 3px;
    padding-left: var(--s3);
  }
</style>
