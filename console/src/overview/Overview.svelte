<script lang="ts">
  import { insight } from "../api/insight";
  import { can } from "../api/rights.svelte";
  import { config } from "../api/session.svelte";
  import { watchProblems } from "../api/watched.svelte";
  import Forwards from "../forward/Forwards.svelte";
  import Timeline from "../history/Timeline.svelte";
  import { route } from "../shell/route.svelte";
  import Health from "./Health.svelte";
  import Problems from "./Problems.svelte";
  import Usage from "./Usage.svelte";

  const { namespace } = $derived(route);
  const problems = watchProblems(() => namespace);
  // The problems come first: the other requests would compete with theirs.
  const mayBegin = $derived(!insight("problems") || !!(problems.value ?? problems.error));

  const ofNodes = $derived(!namespace && can("list", "nodes"));
</script>

<h1>Overview</h1>
<Health {namespace} {mayBegin} problems={problems.value ?? []} />
{#if config.mode === "loopback" && mayBegin}<Forwards />{/if}
{#if insight("problems")}
  <div class="columns">
    <Problems {namespace} items={problems.value} error={problems.error} />
    <div class="stack">
      {#if ofNodes !== undefined && mayBegin}<Usage of={ofNodes ? "node" : "pod"} {namespace} />{/if}
      <Timeline {namespace} />
    </div>
  </div>
{:else}<Timeline {namespace} />{/if}
