<script lang="ts">
  import { plain } from "./format";
  let { text }: { text: string } = $props();
</script>

{#if text}<p class="notice bad" role="alert">{plain(text)}</p>{/if}
