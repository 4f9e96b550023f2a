<script lang="ts">
  import type { Node } from "kubernetes-types/core/v1";
  import { watchList } from "../api/live.svelte";
  import { nameOf } from "../api/types";
  import { href, route } from "../shell/route.svelte";
  import Filter from "../ui/Filter.svelte";
  import { plain } from "../ui/format";
  import Items from "../ui/Items.svelte";
  import Link from "../ui/Link.svelte";
  import Status from "../ui/Status.svelte";
  import Allocation from "./Allocation.svelte";
  import NodeActions from "./NodeActions.svelte";
  import { nodeState } from "./nodes";

  const nodes = watchList<Node>(
    () => "/api/v1/nodes",
    (node) => delete node.status?.images,
  );
  function describe({ metadata, status }: Node) {
    const roles = Object.keys(metadata?.labels ?? {}).flatMap((key) => key.split("node-role.kubernetes.io/").slice(1));
    return [...roles, status?.addresses?.[0]?.address, status?.nodeInfo?.kubeletVersion].filter(Boolean).join(" · ");
  }
  const isLost = (node: Node) => Number(nodeState(node).startsWith("Not"));
  const filter = $derived(route.get("q").toLowerCase());
  const items = $derived(
    nodes.value
      ?.filter(
        (node) => !filter || `${nameOf(node)} ${nodeState(node)} ${describe(node)}`.toLowerCase().includes(filter),
      )
      .sort((a, b) => isLost(b) - isLost(a)),
  );
</script>

<div class="row" data-commands>
  <h1>Nodes</h1>
  <a class="button end" href={href(["nodes"], { table: true })}>As a table</a>
</div>
<div class="row"><Filter label="Filter" /></div>
<div class="panel">
  <Items {items} error={nodes.error} step={10} key={nameOf} empty="No nodes match.">
    {#snippet item(node)}
      <div class="row">
        <strong><Link to={{ kind: "Node", name: nameOf(node) }} text={nameOf(node)} /></strong><Status
          text={nodeState(node)}
        />
        <small class="grow">{plain(describe(node))}</small><NodeActions {node} isCompact />
      </div>
      <Allocation {node} />
    {/snippet}
  </Items>
</div>
