<script lang="ts">
  import { insight, type Problem } from "../api/insight";
  import { listPath } from "../api/kinds.svelte";
  import { EAGER_MS, noteChange, poll, whilePath } from "../api/live.svelte";
  import { can } from "../api/rights.svelte";
  import { type List, TABLE } from "../api/types";
  import { follow } from "../api/watch";
  import Timeline from "../history/Timeline.svelte";
  import { route } from "../shell/route.svelte";
  import Health from "./Health.svelte";
  import Problems from "./Problems.svelte";
  import Usage from "./Usage.svelte";

  const { namespace } = $derived(route);
  const problems = poll<List<Problem>>(() => insight("problems", namespace), EAGER_MS);
  // The problems come first: the other requests would compete with theirs.
  const mayBegin = $derived(!insight("problems") || !!(problems.value ?? problems.error));

  const ofNodes = $derived(!namespace && can("list", "nodes"));
  // Problems cannot be watched, but most begin and end with a change of these.
  for (const id of ["pods", "deployments.apps"]) {
    whilePath(
      () => problems.value && can("watch", id, namespace) && listPath(id, namespace, { includeObject: "None" }),
      (path, signal) =>
        follow(path, signal, {
          accept: TABLE,
          listQuery: { limit: 1 },
          page: () => false,
          change: noteChange,
          fail: noteChange,
        }),
    );
  }
</script>

<h1>Overview</h1>
<Health {namespace} {mayBegin} problems={problems.value?.items ?? []} />
{#if insight("problems")}
  <div class="columns">
    <Problems items={problems.value?.items} error={problems.error} />
    <div class="stack">
      {#if ofNodes !== undefined && mayBegin}<Usage of={ofNodes ? "node" : "pod"} {namespace} />{/if}
      <Timeline {namespace} />
    </div>
  </div>
{:else}<Timeline {namespace} />{/if}
