<script lang="ts">
  import { clock } from "./clock.svelte";
  import { age } from "./format";
  let { time }: { time?: string } = $props();
  const date = $derived(new Date(time ?? NaN));
</script>

{#if date.getTime()}<time datetime={time} title={date.toString()}>
    {age(clock.now - date.getTime() / 1000)} ago
  </time>{/if}
