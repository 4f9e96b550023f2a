<!-- @component Takes one change back, and leaves later changes of other fields as they are. -->
<script lang="ts">
  import { request } from "../api/http";
  import type { Change } from "../api/insight";
  import type { List } from "../api/types";
  import Review from "../editor/Review.svelte";
  let { path, onclose }: { path: string; onclose: () => void } = $props();
  async function edits() {
    const [change] = (await request<List<Change>>(path, { isExact: true })).items;
    if (!change?.before)
      throw new Error("The history does not have the earlier version: it is encrypted at rest, too large or too old.");
    return [
      { base: change.action === "delete" ? change.before : (change.after ?? change.before), mine: change.before },
    ];
  }
</script>

<Review title="Undo this change" verb="Undo" {edits} {onclose} />
