<script lang="ts">
  import type { Problem } from "../api/insight";
  import { can } from "../api/rights.svelte";
  import { objectHref } from "../shell/route.svelte";
  import Card from "../ui/Card.svelte";
  import { count, plain } from "../ui/format";
  import Items from "../ui/Items.svelte";
  import Link from "../ui/Link.svelte";
  import Status from "../ui/Status.svelte";
  let { items, error }: { items?: Problem[]; error?: unknown } = $props();
  const TONES = { critical: "bad", warning: "warn", info: "idle" } as const;
</script>

<Card title="Problems">
  {#snippet aside()}{[...Map.groupBy(items ?? [], (it) => it.severity)]
      .map(([severity, all]) => `${all.length} ${severity}`)
      .join(" · ")}{/snippet}
  <Items {items} {error} step={10} empty="Nothing is broken.">
    {#snippet item({ severity, reason, message, nextStep, object, podCount })}
      <div class="row">
        <span class="unseen">{severity}</span><Status text={reason} tone={TONES[severity]} /><strong>
          <Link to={object} />
        </strong>
        <small>{object.namespace}{podCount > 1 ? ` · ${count(podCount, "pod")}` : ""}</small>
        {#if nextStep.includes("`keelson logs") && can("get", "pods/log", object.namespace)}<a
            class="button compact end"
            href={objectHref(object, { tab: "logs" })}
          >
            Logs
          </a>{/if}
      </div>
      <p>{plain(message)}</p>
      <p class="muted">
        {#each plain(nextStep).split("`") as part, at (at)}{#if at % 2}<code>{part}</code>{:else}{part}{/if}{/each}
      </p>
    {/snippet}
  </Items>
</Card>
