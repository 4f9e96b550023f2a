<!-- @component Evicts a node's pods as their disruption budgets allow, for as long as it is open. -->
<script lang="ts">
  import type { Pod } from "kubernetes-types/core/v1";
  import { SvelteMap } from "svelte/reactivity";
  import { ignore, messageOf } from "../api/errors";
  import { create, sleep } from "../api/http";
  import { listPath, podPath } from "../api/kinds.svelte";
  import { watchList, whilePath } from "../api/live.svelte";
  import { nameOf, namespaceOf } from "../api/types";
  import Confirm from "../ui/Confirm.svelte";
  import { count } from "../ui/format";
  import Items from "../ui/Items.svelte";
  import Status from "../ui/Status.svelte";
  import { lossOnDrain, staysOnDrain } from "./nodes";

  let { name, cordon, onclose }: { name: string; cordon: () => Promise<unknown>; onclose: () => void } = $props();
  const RETRY_MS = 2000;
  const all = watchList<Pod>(() => listPath("pods", "", { fieldSelector: `spec.nodeName=${name}` }));
  const pods = $derived(
    all.value?.filter((pod) => !staysOnDrain(pod)).sort((a, b) => lossOnDrain(b).length - lossOnDrain(a).length),
  );
  const left = $derived(pods?.length ?? 0);
  const hasLosses = $derived(pods?.some(lossOnDrain));
  const refusals = new SvelteMap<string | undefined, string>();
  let acceptsLosses = $state(false);
  /** How many pods there were when it began. */
  let total = $state<number>();
  const hasBegun = $derived(total !== undefined);

  async function act() {
    if (hasBegun) return true;
    await cordon();
    total = left;
    return false;
  }

  async function evict(pod: Pod) {
    const { name = "", namespace = "", uid, deletionTimestamp } = pod.metadata ?? {};
    if (deletionTimestamp || (lossOnDrain(pod) && !acceptsLosses)) return;
    const eviction = {
      apiVersion: "policy/v1",
      kind: "Eviction",
      metadata: { name, namespace },
      deleteOptions: { preconditions: { uid } },
    };
    await create(`${podPath(namespace, name)}/eviction`, eviction)
      .catch(ignore(404, 409))
      .catch((error: unknown) => refusals.set(uid, messageOf(error)));
  }

  whilePath(
    () => hasBegun && name,
    async (_, signal) => {
      while (!signal.aborted) {
        for (const pod of pods ?? []) if (!signal.aborted) await evict(pod);
        await sleep(RETRY_MS, signal);
      }
    },
  );
</script>

<Confirm
  title="Drain {name}"
  verb={hasBegun ? "Done" : "Drain"}
  isDanger={!hasBegun}
  isReady={!!pods && (hasBegun ? !left : !hasLosses || acceptsLosses)}
  {act}
  {onclose}
>
  {#if total === undefined}<p>
      This cordons the node and evicts {count(left, "pod")}. Pods of DaemonSets and static pods stay.
    </p>
  {:else if pods}
    <p role="status">
      {left
        ? `${left} of ${count(Math.max(total, left), "pod")} left. Cancel stops evicting; the node stays cordoned.`
        : "The node is drained."}
    </p>
    <progress aria-label="Evicted" value={1 - left / (total || 1)}></progress>
  {/if}
  {#if left || !pods}
    <div class="panel">
      <Items items={pods} error={all.error} step={8}>
        {#snippet item(pod)}
          {const note = $derived(
            pod.metadata?.deletionTimestamp ? "Terminating" : (refusals.get(pod.metadata?.uid) ?? lossOnDrain(pod)),
          )}
          <div class="row">
            {nameOf(pod)} <small>{namespaceOf(pod)}</small>{#if note}<small class="end">
                <Status text={note} tone="warn" />
              </small>{/if}
          </div>
        {/snippet}
      </Items>
    </div>
  {/if}
  {#if hasLosses}<label><input type="checkbox" bind:checked={acceptsLosses} /> Evict the marked pods too</label>{/if}
</Confirm>

<style>
  progress {
    accent-color: var(--ink);
    width: 100%;
  }
</style>
