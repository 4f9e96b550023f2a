<!-- @component What every object has. A custom one may have any shape. -->
<script lang="ts">
  import { dig, type KubeObject, LAST_APPLIED } from "../api/types";
  import { href } from "../shell/route.svelte";
  import Ago from "../ui/Ago.svelte";
  import Card from "../ui/Card.svelte";
  import { plain } from "../ui/format";
  import Items from "../ui/Items.svelte";
  import Link from "../ui/Link.svelte";
  import Status from "../ui/Status.svelte";
  import { factsOf } from "./facts";

  import Fields from "./Fields.svelte";
  import { WITH_PODS } from "./workloads";

  let { id, object }: { id: string; object: KubeObject } = $props();
  const {
    namespace,
    labels,
    annotations,
    ownerReferences = [],
    finalizers,
    creationTimestamp,
  } = $derived(object.metadata ?? {});
  const hidden = $derived([
    "apiVersion",
    "kind",
    "metadata",
    ...(id === "secrets" || id === "configmaps" ? ["data", "binaryData"] : []),
  ]);
  const rest = $derived(Object.fromEntries(Object.entries(object).filter(([key]) => !hidden.includes(key))));
  // Tools copy a Secret's values into its annotations.
  const notes = $derived(
    Object.entries(annotations ?? {})
      .filter(([key]) => key !== LAST_APPLIED)
      .map(([key, value]) => [key, id === "secrets" ? "••••••••" : value]),
  );
  const conditions = $derived(dig(object, "status", "conditions"));
  const text = (condition: unknown, field: string) => {
    const value = dig(condition, field);
    return typeof value === "string" ? value : "";
  };
  function tone(type: string, status: string) {
    const wanted = /Pressure|Unavailable|Fail|Degraded|Stalled/.test(type)
      ? "False"
      : /Ready|Available|Progressing|Scheduled|Initialized|Complete|Established|Accepted/.test(type) && "True";
    return !wanted ? "idle" : status === wanted ? "good" : "warn";
  }
</script>

<Card title="Details">
  <div class="padded stack">
    <dl>
      <dt>Created</dt>
      <dd><Ago time={creationTimestamp} /></dd>
      {#each factsOf(id, object) as [name, text] (name)}<dt>{name}</dt>
        <dd>{plain(text)}</dd>{/each}

      {#each ownerReferences as owner, at (at)}<dt>Owner</dt>
        <dd><Link to={{ ...owner, namespace }} /></dd>{/each}
      {#if labels}<dt>Labels</dt>
        <dd class="row">
          {#each Object.entries(labels).slice(0, 100) as pair (pair[0])}<a
              href={href([id], { labels: pair.join("="), table: id === "nodes" })}
            >
              <code class="chip">{pair.join("=")}</code>
            </a>{/each}
        </dd>{/if}
    </dl>
    <Fields
      value={{
        ...(notes.length && { annotations: Object.fromEntries(notes) }),
        ...(finalizers && { finalizers }),
        ...rest,
      }}
      levels={id === "nodes" || (id !== "services" && WITH_PODS.includes(id)) ? 0 : 4}
    />
  </div>
</Card>
{#if Array.isArray(conditions) && conditions.length}
  <Card title="Conditions">
    <Items items={conditions as unknown[]}>
      {#snippet item(it)}
        {const [type, status, message] = $derived([
          text(it, "type"),
          text(it, "status"),
          text(it, "message") || text(it, "reason"),
        ])}
        <div class="row">
          <Status text="{type}: {status}" tone={tone(type, status)} /><small class="grow">
            {plain(message.slice(0, 2000))}
          </small><small><Ago time={text(it, "lastTransitionTime")} /></small>
        </div>
      {/snippet}
    </Items>
  </Card>
{/if}

<style>
  dd.row {
    gap: var(--s1);
  }
  dd.row a {
    text-decoration: none;
  }
</style>
