<!-- @component A list with its loading, failed and empty states. A long one is shown in steps. -->
<script lang="ts" generics="T">
  import type { Snippet } from "svelte";
  import { number } from "./format";
  import Waiting from "./Waiting.svelte";
  interface Props {
    items: T[] | undefined;
    error?: unknown;
    empty?: string;
    step?: number;
    key?: (item: T) => unknown;
    item: Snippet<[T]>;
  }
  let { items, error, empty = "None.", step = 20, key, item }: Props = $props();
  let steps = $state(1);
</script>

{#if !items}<Waiting {error} />
{:else if items.length}
  <ul class="items">
    {#each items.slice(0, steps * step) as one, at (key?.(one) ?? at)}<li class="stack tight">
        {@render item(one)}
      </li>{/each}
    {#if items.length > steps * step}<li>
        <button type="button" class="compact" onclick={() => (steps *= 3)}>
          Show more ({number(items.length - steps * step)})
        </button>
      </li>{/if}
  </ul>
{:else}<p class="empty">{empty}</p>{/if}
