<script lang="ts">
  import { insight, type Problem } from "../api/insight";
  import { EAGER_MS, type Live, poll } from "../api/live.svelte";
  import { can } from "../api/rights.svelte";
  import { href } from "../shell/route.svelte";
  import Status from "../ui/Status.svelte";
  import { type Figure, readDatastore, readMasters, readNodes, readPods } from "./health";

  let { namespace, problems, mayBegin }: { namespace: string; problems: Problem[]; mayBegin: boolean } = $props();
  const seesNodes = $derived(can("list", "nodes"));
  const pods = poll(
    () => mayBegin && `pods ${namespace}`,
    insight("summaries") ? EAGER_MS : 5000,
    (_, options) => readPods(namespace, options),
  );
  const nodes = poll(
    () => mayBegin && seesNodes && "/api/v1/nodes?includeObject=None&resourceVersion=0",
    5000,
    readNodes,
  );
  const masters = poll(() => mayBegin && seesNodes && "masters", 5000, readMasters);
  const datastore = poll(() => mayBegin && seesNodes && "/readyz?verbose=true", 5000, readDatastore);
  const trouble = $derived(problems.find(({ object }) => object.kind === "Datastore"));
</script>

{#snippet tile(title: string, { value: figure, error }: Live<Figure | null>, link?: string)}
  {#if figure !== null}
    <svelte:element this={link ? "a" : "div"} href={link} class="panel padded tile">
      <small>{title}</small><strong>{figure?.value ?? "–"}</strong>
      <small>
        <Status text={figure?.note ?? (error ? "Cannot be read" : "Reading…")} tone={figure?.tone ?? "idle"} />
      </small>
    </svelte:element>
  {/if}
{/snippet}
<section aria-label="Health">
  {#if !namespace || can("list", "pods", namespace) !== false}
    {@render tile("Pods", pods, href(["pods"], { sort: "Ready" }))}
  {/if}
  {#if seesNodes}
    {@render tile("Nodes", nodes, href(["nodes"]))}
    {@render tile("Control-plane nodes", masters)}
    {@render tile(
      "Datastore",
      trouble ? { value: { value: "In trouble", note: trouble.reason, tone: "bad" }, error: null } : datastore,
    )}
  {/if}
</section>

<style>
  section {
    display: grid;
    gap: var(--s4);
    grid-template-columns: repeat(auto-fit, minmax(150px, 1fr));
  }
  .tile {
    display: grid;
    text-decoration: none;
  }
  a.tile:hover {
    border-color: var(--edge);
  }
  strong {
    font-size: var(--title);
  }
</style>
