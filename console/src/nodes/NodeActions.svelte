<script lang="ts">
  import type { Node } from "kubernetes-types/core/v1";
  import { patch } from "../api/http";
  import { can } from "../api/rights.svelte";
  import { nameOf } from "../api/types";
  import Failure from "../ui/Failure.svelte";
  import { Task } from "../ui/task.svelte";
  import Drain from "./Drain.svelte";
  let { node, isCompact }: { node: Node; isCompact?: boolean } = $props();
  const name = $derived(nameOf(node));
  const task = new Task();
  let isDraining = $state(false);
  const cordon = (unschedulable: boolean) => patch(`/api/v1/nodes/${name}`, { spec: { unschedulable } });
</script>

{#if can("patch", "nodes", "", name)}
  <button class={{ compact: isCompact }} onclick={() => task.run(() => cordon(!node.spec?.unschedulable))}>
    {node.spec?.unschedulable ? "Uncordon" : "Cordon"}
  </button>
  {#if can("create", "pods/eviction")}<button class={{ compact: isCompact }} onclick={() => (isDraining = true)}>
      Drain
    </button>{/if}
{/if}
<Failure text={task.error} />
{#if isDraining}<Drain {name} cordon={() => cordon(true)} onclose={() => (isDraining = false)} />{/if}
