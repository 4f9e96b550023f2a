<script lang="ts">
  import { request } from "../api/http";
  import { listPath } from "../api/kinds.svelte";
  import { ONCE, poll } from "../api/live.svelte";
  import { type List, namespaceOf } from "../api/types";
  import { without } from "../editor/merge";
  import Review from "../editor/Review.svelte";
  import Ago from "../ui/Ago.svelte";
  import Confirm from "../ui/Confirm.svelte";
  import { plain } from "../ui/format";
  import Items from "../ui/Items.svelte";
  import { isOwnedBy, revisionOf, selectorOf, type Workload } from "./workloads";

  /** A ReplicaSet, or a ControllerRevision. */
  type Revision = Workload & { data?: Workload };
  let { id, path, object, onclose }: { id: string; path: string; object: Workload; onclose: () => void } = $props();
  const found = poll<List<Revision>>(
    () =>
      listPath(id === "deployments.apps" ? "replicasets.apps" : "controllerrevisions.apps", namespaceOf(object), {
        labelSelector: selectorOf(id, object),
      }),
    ONCE,
  );
  const earlier = $derived(
    found.value?.items
      .filter((it) => isOwnedBy(it, object))
      .sort((a, b) => revisionOf(b) - revisionOf(a))
      .slice(1),
  );
  let picked = $state.raw<Revision>();
  const chosen = $derived(picked ?? earlier?.[0]);
  let isReviewing = $state(false);
  const templateOf = (revision?: Revision) => (revision?.data ?? revision)?.spec?.template;

  async function edits() {
    const base = await request<Workload>(path, { isExact: true });
    const template = without(templateOf(chosen), ["$patch"], ["metadata", "labels", "pod-template-hash"]);
    return [{ base, mine: { ...base, spec: { ...base.spec, template } } }];
  }
  async function review() {
    isReviewing = true;
    return false;
  }
</script>

{#if isReviewing && chosen}<Review
    title="Roll back to revision {revisionOf(chosen)}"
    verb="Roll back"
    {edits}
    {onclose}
  />
{:else}
  <Confirm title="Roll back" verb="Review" isReady={!!chosen} act={review} {onclose}>
    <div class="panel">
      <Items items={earlier} error={found.error} empty="There is no earlier revision.">
        {#snippet item(revision)}
          <label>
            <input
              type="radio"
              name="revision"
              checked={revision === chosen}
              onchange={() => (picked = revision)}
            />Revision {revisionOf(revision)}<small class="end">
              <Ago time={revision.metadata?.creationTimestamp} />
            </small>
          </label>
          <code class="muted">
            {plain(
              templateOf(revision)
                ?.spec?.containers.map(({ image }) => image)
                .join(", ") ?? "",
            )}
          </code>
        {/snippet}
      </Items>
    </div>
  </Confirm>
{/if}
