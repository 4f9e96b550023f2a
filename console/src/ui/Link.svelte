<!-- @component The only link made of a cluster's data. It cannot leave the console. -->
<script lang="ts">
  import type { Reference } from "../api/types";
  import { objectHref } from "../shell/route.svelte";
  import { plain } from "./format";
  let { to, text }: { to: Reference; text?: string } = $props();
  const href = $derived(objectHref(to));
</script>

<svelte:element this={href ? "a" : "span"} {href}>{plain(text ?? `${to.kind} ${to.name}`)}</svelte:element>
