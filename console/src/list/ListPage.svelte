<script lang="ts">
  import { type Kind, titleOf } from "../api/kinds.svelte";
  import { canHere } from "../shell/pages";
  import { href, route } from "../shell/route.svelte";
  import Filter from "../ui/Filter.svelte";
  import Grid from "./Grid.svelte";
  let { kind }: { kind: Kind } = $props();
</script>

<div class="row" data-commands>
  <h1>{titleOf(kind)}</h1>
  {#if kind.plural !== "events" && canHere("create", kind.id)}<a class="button end" href={href(["create", kind.id])}>
      Create
    </a>{/if}
</div>
<div class="row">
  <Filter label="Filter" hint="Filter: web status:crash !running" />
  <Filter label="Label selector" name="labels" hint="Labels: app=web" />
  <label>
    <input
      type="checkbox"
      checked={!!route.get("wide")}
      onchange={(event) => route.set({ wide: event.currentTarget.checked })}
    /> All columns
  </label>
</div>
<Grid {kind} namespace={route.namespace} query={{ labelSelector: route.get("labels") }} />
