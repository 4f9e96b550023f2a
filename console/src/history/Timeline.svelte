<script lang="ts">
  import { hasHistory, insight } from "../api/insight";
  import { EAGER_MS, poll } from "../api/live.svelte";
  import { emptyText } from "../api/rights.svelte";
  import type { Reference } from "../api/types";
  import { watchChanges } from "../api/watched.svelte";
  import { href } from "../shell/route.svelte";
  import Card from "../ui/Card.svelte";
  import Items from "../ui/Items.svelte";
  import Entry from "./Entry.svelte";
  import { arrange, READ_MAX, readEvents } from "./timeline";
  interface Props {
    namespace: string;
    about?: Reference & { id: string };
    belongs?: (object: Reference) => boolean;
  }
  let { namespace, about, belongs }: Props = $props();
  const hasChanges = $derived(hasHistory(about?.id));
  const events = poll(
    () => !hasChanges && `timeline ${namespace}`,
    EAGER_MS,
    (_, options) => readEvents(namespace, about, options),
  );
  const own = watchChanges(() => {
    const query = about
      ? { kind: about.id, name: about.name, show: "edits,events", limit: 50 }
      : { show: "edits", limit: 30 };
    return hasChanges && insight("changes", namespace, { ...query, eventFields: true });
  });
  const nearby = watchChanges(
    () => hasChanges && about && namespace && insight("changes", namespace, { limit: READ_MAX, eventFields: true }),
  );
  const entries = $derived(events.value ?? (own.value && [...own.value.items, ...(nearby.value?.items ?? [])]));
  // Each new pod has these, and they would push the change that caused it off the page.
  const ROUTINE = ["Scheduled", "Pulling", "Pulled", "Created", "SuccessfulCreate", "SuccessfulDelete"];
  const items = $derived(
    entries &&
      arrange(entries).filter(
        ({ object, event }) =>
          !about ||
          (object.kind === about.kind && object.name === about.name) ||
          (belongs?.(object) && !ROUTINE.includes(event?.reason ?? "")),
      ),
  );
</script>

<Card title={about ? (hasChanges ? "Changes and events" : "Events") : hasChanges ? "Recent changes" : "Warnings"}>
  {#snippet aside()}{#if !about}<a href={href([hasChanges ? "history" : "events"])}>See all</a>{/if}{/snippet}
  <Items
    {items}
    error={events.error ?? own.error}
    step={about || !hasChanges ? 12 : 6}
    empty={about ? "Nothing recent." : emptyText(namespace, "Nothing recent.")}
  >
    {#snippet item(change)}<Entry {change} hasNamespace={!namespace} />{/snippet}
  </Items>
</Card>
