<script lang="ts">
  import type { Change } from "../api/insight";
  import { ONCE, poll } from "../api/live.svelte";
  import type { List } from "../api/types";
  import Diff from "../ui/Diff.svelte";
  import Waiting from "../ui/Waiting.svelte";
  let { path }: { path?: string } = $props();
  const found = poll<List<Change>>(() => path, ONCE);
  const change = $derived(found.value?.items[0]);
</script>

{#if change?.before || change?.after}<Diff text={change.diff ?? ""} />
{:else if found.value}<p class="empty">The history does not have the content.</p>
{:else}<Waiting error={found.error} />{/if}
