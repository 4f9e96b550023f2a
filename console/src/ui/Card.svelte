<script lang="ts">
  import type { Snippet } from "svelte";
  let { title, aside, children }: { title: string; aside?: Snippet; children: Snippet } = $props();
</script>

<section class="panel" aria-label={title}>
  <header class="row padded">
    <h2>{title}</h2>
    {#if aside}<small class="end">{@render aside()}</small>{/if}
  </header>
  <svelte:boundary>
    {@render children()}{#snippet failed()}<p class="empty">
        This has a shape that the console cannot show. See the YAML.
      </p>{/snippet}
  </svelte:boundary>
</section>

<style>
  header {
    border-bottom: 1px solid var(--line);
  }
</style>
