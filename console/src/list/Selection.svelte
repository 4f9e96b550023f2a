<!-- @component The actions on the marked rows of a list. Each row is `namespace/name`. -->
<script lang="ts">
  import type { SvelteSet } from "svelte/reactivity";
  import { hasCode, messageOf } from "../api/errors";
  import { type Kind, pathOf, titleOf } from "../api/kinds.svelte";
  import { can } from "../api/rights.svelte";
  import { type Operation, operationsOf } from "../object/operations";
  import Confirm from "../ui/Confirm.svelte";
  import { plain } from "../ui/format";
  import Items from "../ui/Items.svelte";

  let { kind, marked }: { kind: Kind; marked: SvelteSet<string> } = $props();
  const REQUESTS_AT_ONCE = 4;
  const namespaceOfKey = (key: string) => key.slice(0, key.indexOf("/"));
  const namespaces = $derived([...new Set([...marked].map(namespaceOfKey))]);
  const operations = $derived(
    operationsOf(kind).filter(({ verb }) => namespaces.some((namespace) => can(verb, kind.id, namespace))),
  );
  const objects = $derived(`${marked.size} ${marked.size === 1 ? kind.kind : titleOf(kind)}`);
  let open = $state.raw<Operation>();
  let typed = $state("");

  /** The rows that fail stay marked. */
  async function act({ run, verb }: Operation) {
    const waiting = [...marked];
    const failures: string[] = [];
    const done: string[] = [];
    async function work() {
      for (let key = waiting.shift(); key !== undefined; key = waiting.shift()) {
        try {
          await run(pathOf(kind, namespaceOfKey(key), key.slice(key.indexOf("/") + 1)));
          done.push(key);
        } catch (error) {
          if (verb === "delete" && hasCode(error, 404)) done.push(key);
          else failures.push(`${key.replace(/^\//, "")}: ${messageOf(error)}`);
        }
      }
    }
    await Promise.all(Array.from({ length: REQUESTS_AT_ONCE }, work));
    for (const key of done) marked.delete(key);
    if (failures.length) throw new Error(`${done.length} done, ${failures.length} failed. ${failures[0]}`);
  }

  function ask(operation: Operation) {
    open = operation;
    typed = "";
  }
</script>

<div class="row" role="group" aria-label="Marked rows">
  <strong>{objects} marked</strong>
  {#each operations as operation (operation.title)}
    <button class="compact" onclick={() => ask(operation)}>{operation.title}</button>
  {/each}
  <button class="compact" onclick={() => marked.clear()}>Clear</button>
</div>
{#if open}
  {const operation = $derived(open)}
  {const isDanger = $derived(operation.verb === "delete")}
  <Confirm
    title="{operation.title} {objects}"
    verb={operation.title}
    {isDanger}
    isReady={!isDanger || typed === String(marked.size)}
    act={() => act(operation)}
    onclose={() => (open = undefined)}
  >
    <p>{operation.consequence}</p>
    <div class="panel">
      <Items items={[...marked]} step={5}>
        {#snippet item(key)}{plain(key.replace(/^\//, ""))}{/snippet}
      </Items>
    </div>
    {#if isDanger}
      <label class="field">Type {marked.size} to confirm <input inputmode="numeric" bind:value={typed} /></label>
    {/if}
  </Confirm>
{/if}
