<!-- @component An object as YAML. It follows the cluster until the user types. -->
<script lang="ts">
  import { untrack } from "svelte";
  import { request } from "../api/http";
  import { ONCE, poll } from "../api/live.svelte";
  import { type KubeObject, nameOf, namespaceOf } from "../api/types";
  import Waiting from "../ui/Waiting.svelte";
  import { keepDraft, readDraft } from "./drafts";
  import Editor from "./Editor.svelte";
  import { editable } from "./plan";
  import Review from "./Review.svelte";
  import { fromYaml, toYaml } from "./yaml";

  let { path, version, isReadOnly }: { path: string; version?: string; isReadOnly: boolean } = $props();
  const stored = poll(
    () => `${path} ${version}`,
    ONCE,
    (_, options) => request<KubeObject>(path, { ...options, isExact: true }),
  );
  let { base, text } = $state(untrack(() => readDraft(path)) ?? { base: "", text: "" });
  let newest = $state("");
  let isReviewing = $state(false);
  let hasSaved = $state(false);
  const isChanged = $derived(text !== base);

  $effect(() => {
    if (stored.value) newest = toYaml(editable(stored.value));
  });
  $effect(() => {
    if (newest && !isChanged) base = text = newest;
  });
  $effect(() => keepDraft(path, { base, text }));

  function edits() {
    const [[old = {}], [mine = {}, ...others]] = [fromYaml(base) as KubeObject[], fromYaml(text) as KubeObject[]];
    const identity = (it: KubeObject) => [it.apiVersion, it.kind, namespaceOf(it), nameOf(it)].join();
    if (others.length || identity(mine) !== identity(old))
      throw new Error(
        "The text must be one object, with the same apiVersion, kind, namespace and name. Create makes new ones.",
      );
    return [{ base: old, mine }];
  }
  function ondone(result: KubeObject) {
    newest = base = text = toYaml(editable(result));
    hasSaved = true;
  }
  const onsave = () => (isReviewing = isChanged);
</script>

{#if base}
  <div class="row" data-commands>
    <p class="grow muted" role="status">
      {#if isReadOnly}You may read this, but not change it.
      {:else if isChanged && newest && newest !== base}It has changed since you began. Your edits will be merged with
        the new version.
      {:else if isChanged}Not saved. This tab keeps your draft.
      {:else if hasSaved}Saved.{:else}Without status and the fields that the server keeps.{/if}
    </p>
    {#if !isReadOnly}
      <button disabled={!isChanged} onclick={() => (text = base)}>Discard</button>
      <button class="primary" disabled={!isChanged} onclick={onsave}>Review and save</button>
    {/if}
  </div>
  <Editor bind:text {isReadOnly} {onsave} />
{:else}<div class="panel"><Waiting error={stored.error} /></div>{/if}
{#if isReviewing}<Review
    title="Save these changes"
    verb="Save"
    {edits}
    {ondone}
    onclose={() => (isReviewing = false)}
  />{/if}
