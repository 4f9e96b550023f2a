<script lang="ts">
  import type { Node } from "kubernetes-types/core/v1";
  import { patch, request } from "../api/http";
  import { type Kind, pathOf } from "../api/kinds.svelte";
  import { can } from "../api/rights.svelte";
  import { dig, type KubeObject, nameOf, namespaceOf } from "../api/types";
  import NodeActions from "../nodes/NodeActions.svelte";
  import Confirm from "../ui/Confirm.svelte";
  import Lazy from "../ui/Lazy.svelte";
  import { ROLLING } from "./workloads";

  let { kind, object }: { kind: Kind; object: KubeObject } = $props();
  const name = $derived(nameOf(object));
  const path = $derived(pathOf(kind, namespaceOf(object), name));
  const may = (verb: string, subresource = "") =>
    kind.verbs.includes(verb) &&
    can(verb, kind.id + subresource, kind.id === "namespaces" ? name : namespaceOf(object), name);
  const CONSEQUENCES: Record<string, string> = {
    namespaces: "Everything in it is deleted too.",
    persistentvolumeclaims: "Its volume and the files there may be deleted too.",
    "customresourcedefinitions.apiextensions.k8s.io": "All objects of this kind are deleted too.",
  };
  let open = $state<"scale" | "restart" | "rollBack" | "delete">();
  let replicas = $state<unknown>();
  let typed = $state("");
  /** Of the object that the user has seen, not of a successor with its name. */
  let uid: string | undefined;
  const onclose = () => (open = undefined);
  function ask(what: typeof open) {
    [open, typed, replicas, uid] = [what, "", dig(object, "spec", "replicas"), object.metadata?.uid];
  }

  async function restart() {
    if (dig(object, "spec", "paused")) throw new Error("Its rollout is paused. Remove spec.paused first.");
    await patch(path, {
      spec: {
        template: { metadata: { annotations: { "kubectl.kubernetes.io/restartedAt": new Date().toISOString() } } },
      },
    });
  }
  const remove = () =>
    request(path, { method: "DELETE", body: { propagationPolicy: "Background", preconditions: { uid } } });
</script>

<div class="row" data-commands>
  {#if kind.id === "nodes"}<NodeActions node={object as Node} />{/if}
  {#if kind.subresources.includes("scale") && may("patch", "/scale")}<button onclick={() => ask("scale")}>
      Scale
    </button>{/if}
  {#if ROLLING.includes(kind.id) && may("patch")}<button onclick={() => ask("restart")}>Restart</button>{/if}
  {#if ROLLING.includes(kind.id) && may("update")}<button onclick={() => ask("rollBack")}>Roll back</button>{/if}
  {#if may("delete")}<button onclick={() => ask("delete")}>Delete</button>{/if}
</div>
{#if open === "scale"}
  <Confirm title="Scale {name}" verb="Scale" act={() => patch(`${path}/scale`, { spec: { replicas } })} {onclose}>
    <label class="field">
      Replicas <input
        type="number"
        min="0"
        required
        bind:value={replicas}
        onfocus={(event) => event.currentTarget.select()}
      />
    </label>
  </Confirm>
{:else if open === "restart"}
  <Confirm title="Restart {name}" verb="Restart" act={restart} {onclose}>
    <p>Its pods are replaced, as its update strategy says.</p>
  </Confirm>
{:else if open === "rollBack"}
  <Lazy module={import("./RollBack.svelte")}>
    {#snippet loaded(RollBack)}<RollBack id={kind.id} {path} {object} {onclose} />{/snippet}
  </Lazy>
{:else if open === "delete"}
  <Confirm title="Delete {kind.kind} {name}" verb="Delete" isDanger isReady={typed === name} act={remove} {onclose}>
    <p>{CONSEQUENCES[kind.id] ?? "What it owns is deleted too."}</p>
    <label class="field">
      Type its name to confirm <input autocomplete="off" autocapitalize="off" spellcheck="false" bind:value={typed} />
    </label>
  </Confirm>
{/if}
