<!-- @component A menu whose value is in the address. The first option is the default. -->
<script lang="ts">
  import { route } from "../shell/route.svelte";
  let { label, name, options }: { label: string; name: string; options: (string | [value: string, text: string])[] } =
    $props();
  const value = $derived(route.get(name));
  const texts = $derived(new Map(options.map((it) => (typeof it === "string" ? [it, it] : it))));
</script>

<select
  aria-label={label}
  value={value || [...texts.keys()][0]}
  onchange={(event) => route.set({ [name]: event.currentTarget.value })}
>
  {#each texts as [value, text] (value)}<option {value}>{text}</option>{/each}
  {#if value && !texts.has(value)}<option {value}>{value}</option>{/if}
</select>
