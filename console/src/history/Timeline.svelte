<script lang="ts">
  import { hasHistory } from "../api/insight";
  import { EAGER_MS, poll } from "../api/live.svelte";
  import type { Reference } from "../api/types";
  import { href } from "../shell/route.svelte";
  import Card from "../ui/Card.svelte";
  import Items from "../ui/Items.svelte";
  import Entry from "./Entry.svelte";
  import { readTimeline } from "./timeline";
  interface Props {
    namespace: string;
    about?: Reference & { id: string };
    belongs?: (object: Reference) => boolean;
  }
  let { namespace, about, belongs }: Props = $props();
  const hasChanges = $derived(hasHistory(about?.id));
  const entries = poll(
    () => `timeline ${namespace}`,
    EAGER_MS,
    (_, options) => readTimeline(namespace, about, options),
  );
  // Each new pod has these, and they would push the change that caused it off the page.
  const ROUTINE = /^Normal (Scheduled|Pulling|Pulled|Created|SuccessfulCreate|SuccessfulDelete):/;
  const items = $derived(
    entries.value?.filter(
      ({ object, summary }) =>
        !about ||
        (object.kind === about.kind && object.name === about.name) ||
        (belongs?.(object) && !ROUTINE.test(summary)),
    ),
  );
</script>

<Card title={about ? (hasChanges ? "Changes and events" : "Events") : hasChanges ? "Recent changes" : "Warnings"}>
  {#snippet aside()}{#if !about}<a href={href([hasChanges ? "history" : "events"])}>See all</a>{/if}{/snippet}
  <Items {items} error={entries.error} step={about || !hasChanges ? 12 : 6} empty="Nothing recent.">
    {#snippet item(change)}<Entry {change} hasNamespace={!namespace} />{/snippet}
  </Items>
</Card>
