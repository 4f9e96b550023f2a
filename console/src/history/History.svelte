<!-- @component The history of a namespace, or with `kind` and `name` that of one object. -->
<script lang="ts">
  import { type Change, insight, pathOfChange } from "../api/insight";
  import { kindOf } from "../api/kinds.svelte";
  import { can, emptyText } from "../api/rights.svelte";
  import { nameOf } from "../api/types";
  import { watchChanges } from "../api/watched.svelte";
  import { href, route } from "../shell/route.svelte";
  import Choice from "../ui/Choice.svelte";
  import Filter from "../ui/Filter.svelte";
  import { shortUser } from "../ui/format";
  import Items from "../ui/Items.svelte";
  import Lazy from "../ui/Lazy.svelte";
  import Difference from "./Difference.svelte";
  import Entry from "./Entry.svelte";

  let { namespace, kind, name }: { namespace: string; kind?: string; name?: string } = $props();
  const PAGE = 100;
  const filters = $derived({ show: route.get("show") || "edits", since: route.get("since"), user: route.get("user") });
  const changes = watchChanges(() =>
    insight("changes", namespace, {
      kind,
      name,
      ...filters,
      eventFields: true,
      limit: PAGE,
      continue: route.get("page"),
    }),
  );
  const all = $derived(changes.value?.items);
  const items = $derived(
    all?.filter(({ object, summary }) =>
      `${object.kind} ${object.name} ${summary}`.toLowerCase().includes(route.get("q").toLowerCase()),
    ),
  );
  const versions = $derived(
    (all ?? [])
      .filter((it) => it.revision && it.action !== "event")
      .map((it): [string, string] => [nameOf(it), `${it.revision}, ${new Date(it.time).toLocaleTimeString()}`]),
  );
  let undoing = $state.raw<Change>();

  const pathOf = (change: Change) => pathOfChange(change, { kind, name });
  const pageLink = (page?: string) => href(route.parts, { ...filters, tab: route.get("tab"), q: route.get("q"), page });
  function mayUndo({ object, action, class: sort }: Change) {
    const id = kindOf(object)?.id;
    if (!id || id === "secrets" || action === "create" || sort === "status") return false;
    return action === "delete" ? can("create", id, object.namespace) : can("update", id, object.namespace, name);
  }
</script>

<div class="row">
  <Filter label="Filter this page" />
  <Choice
    label="Show"
    name="show"
    options={[
      ["edits", "Edits"],
      ["edits,events", "Edits and events"],
      ["edits,controllers", "Edits and controllers"],
      ["all", "Everything"],
    ]}
  />
  <Choice
    label="User"
    name="user"
    options={[
      ["", "By anybody"],
      ...(all ?? []).filter((it) => it.user).map(({ user }): [string, string] => [user, shortUser(user)]),
    ]}
  />
  <Choice
    label="Since"
    name="since"
    options={[
      ["", "Any time"],
      ["1h", "Last hour"],
      ["1d", "Last day"],
      ["7d", "Last week"],
    ]}
  />
</div>
{#if name && (versions.length > 1 || route.get("from"))}
  <div class="row">
    Compare <Choice label="From version" name="from" options={[["", "a version"], ...versions]} /> with <Choice
      label="To version"
      name="to"
      options={[["", "the newest"], ...versions]}
    />
  </div>
  {#if route.get("from")}<Difference
      path={insight("changes", namespace, { kind, name, from: route.get("from"), to: route.get("to") })}
    />{/if}
{/if}
<div class="panel">
  <Items
    {items}
    error={changes.error}
    step={PAGE}
    key={(it) => it.time + nameOf(it)}
    empty={name || route.get("q") ? "No changes match." : emptyText(namespace, "No changes match.")}
  >
    {#snippet item(change)}
      {const isOpen = $derived(route.get("open") === nameOf(change))}
      <div class="change">
        <Entry {change} hasNamespace={!namespace} />
        {#if change.action !== "event"}
          <div class="row">
            <button
              class="compact"
              aria-expanded={isOpen}
              onclick={() => route.set({ open: !isOpen && nameOf(change) })}
            >
              Difference
            </button>
            {#if mayUndo(change)}<button class="compact" onclick={() => (undoing = change)}>Undo</button>{/if}
          </div>
        {/if}
      </div>
      {#if isOpen}<Difference path={pathOf(change)} />{/if}
    {/snippet}
  </Items>
</div>
<div class="row">
  {#if route.get("page")}<a class="button" href={pageLink()}>Newest</a>{/if}
  {#if changes.value?.metadata?.continue}<a class="button" href={pageLink(changes.value.metadata.continue)}>
      Older
    </a>{/if}
  {#each changes.value?.warnings ?? [] as warning (warning)}<small class="notice">{warning}</small>{/each}
</div>
{#if undoing}
  {const path = $derived(pathOf(undoing))}
  <Lazy module={import("./Undo.svelte")}>
    {#snippet loaded(Undo)}<Undo path={path ?? ""} onclose={() => (undoing = undefined)} />{/snippet}
  </Lazy>
{/if}

<style>
  .change {
    align-items: baseline;
    display: grid;
    gap: var(--s2) var(--s4);
  }
  @media (width >= 800px) {
    .change {
      grid-template-columns: 1fr 140px;
    }
  }
</style>
