<!-- @component A part whose code is loaded when it is first shown. -->
<script lang="ts" generics="T">
  import type { Snippet } from "svelte";
  import Waiting from "./Waiting.svelte";
  let { module, loaded }: { module: Promise<{ default: T }>; loaded: Snippet<[T]> } = $props();
</script>

{#await module}<Waiting />{:then it}{@render loaded(it.default)}{:catch}
  <p class="empty">This part did not load. <button onclick={() => location.reload()}>Reload</button></p>
{/await}
