<!-- @component A live table of a kind. Filter, order and columns are in the address. -->
<script lang="ts">
  import { MediaQuery, SvelteSet } from "svelte/reactivity";

  import type { Query } from "../api/http";
  import { type Kind, titleOf } from "../api/kinds.svelte";
  import { go, href, route } from "../shell/route.svelte";
  import { clock } from "../ui/clock.svelte";
  import { number, plain } from "../ui/format";
  import Status from "../ui/Status.svelte";
  import { Viewport } from "../ui/viewport.svelte";
  import Waiting from "../ui/Waiting.svelte";
  import { type Column, type Row, rowKey, rowName, rowNamespace } from "./rows";
  import Selection from "./Selection.svelte";
  import { watchTable } from "./table.svelte";
  import { metricsOf, watchUsage, WHOLE_ROWS_MAX } from "./usage.svelte";

  let { kind, namespace, query }: { kind: Kind; namespace: string; query: Query } = $props();
  const ROW = 36;
  const MARKED_MAX = 500;
  const TABS: Record<string, string> = { Enter: "", d: "", l: "logs", s: "terminal", e: "yaml", h: "history" };
  const table = watchTable(() => ({ kind, namespace, query }));
  const viewport = new Viewport(ROW);
  const sort = $derived(route.get("sort") || (kind.plural === "events" ? "Last Seen" : ""));
  const filter = $derived(route.get("q"));
  /** The usage of a whole node or of a selection costs as much as that of the whole scope. */
  const isLong = $derived(
    table().rows.size > WHOLE_ROWS_MAX || (!namespace && !!(query.fieldSelector || query.labelSelector)),
  );
  let keysOnScreen = $state.raw<string[]>([]);
  const usage = watchUsage(() => ({
    metrics: table().isLoading ? undefined : metricsOf(kind),
    namespace,
    keys: isLong ? keysOnScreen : undefined,
  }));
  const isSortable = (column: Column) => column.usage === undefined || !isLong;
  const view = $derived.by(() => {
    const { rows } = table();
    rows.setUsage(usage.value);
    const canSort = rows.columns.every((column) => column.name !== sort.replace(/^-/, "") || isSortable(column));
    return { ...table(), shown: rows.select(filter, canSort ? sort : "") };
  });
  const marked = new SvelteSet<string>();
  const canMark = $derived(kind.verbs.includes("delete") && kind.plural !== "events");
  const isState = ({ name }: Column) =>
    name === "Status" || name === "Phase" || (name === "Type" && kind.plural === "events");
  // A phone shows two columns without scrolling, and the second should be the state.
  const isNarrow = new MediaQuery("width < 800px");
  const rank = ([at, column]: [number, Column]) =>
    !isNarrow.current || at === 0 || isState(column) ? 0 : column.name === "Ready" ? 1 : 2;
  const columns = $derived(
    [...view.rows.columns.entries()]
      .filter(([, column]) => !column.isExtra || route.get("wide"))
      .sort((a, b) => rank(a) - rank(b)),
  );
  /** Without a column of the state, `1/2` shows it. */
  const isReadiness = (column: Column, text: string) =>
    column.name === "Ready" && /^(\d+\/\d+|True|False)$/.test(text) && !view.rows.columns.some(isState);
  let grid = $state<HTMLElement>();
  /** The cursor stays on its object while rows come and go. */
  let chosen = $state.raw<Row>();
  const cursor = $derived(chosen ? Math.min(view.rows.place(chosen), view.shown.length - 1) : 0);
  const visible = $derived(viewport.slice(view.shown).map(view.rows.row));

  $effect(() => {
    if (isLong) keysOnScreen = visible.map(rowKey);
  });
  // No action may reach a row that is not in the list.
  $effect(() => {
    void [filter, namespace, query.labelSelector];
    marked.clear();
  });
  $effect(() => {
    void [sort, filter];
    chosen = undefined;
    grid?.scrollTo({ top: 0 });
  });
  $effect(() => {
    if (document.activeElement?.matches("main, body")) grid?.focus();
  });

  const rowAt = (at: number) => view.rows.row(view.shown[Math.max(0, Math.min(view.shown.length - 1, at))] ?? 0);

  const linkOf = (row: Row, tab?: string) => href([kind.id, rowNamespace(row), rowName(row)].filter(Boolean), { tab });
  function width(column: Column) {
    const length =
      Math.min(60, Math.max(column.name.length, column.length + (isState(column) || column.name === "Ready" ? 2 : 0))) *
        0.9 +
      4;
    return `minmax(min(${length}ch, 52vw), ${length}fr)`;
  }

  function toggle(row: Row) {
    if (!marked.delete(rowKey(row)) && marked.size < MARKED_MAX) marked.add(rowKey(row));
  }
  function toggleAll() {
    if (marked.size) return marked.clear();
    for (const id of view.shown.slice(0, MARKED_MAX)) marked.add(rowKey(view.rows.row(id)));
  }

  function onkeydown(event: KeyboardEvent) {
    const [row, page] = [rowAt(cursor), Math.floor(viewport.height / ROW) - 1];
    const step = {
      ArrowDown: 1,
      j: 1,
      ArrowUp: -1,
      k: -1,
      PageDown: page,
      PageUp: -page,
      Home: -Infinity,
      End: Infinity,
    }[event.key];
    const isMark = canMark && event.key === " ";
    if (event.target !== grid || event.ctrlKey || event.metaKey || event.altKey) return;
    if (!(step || isMark || event.key in TABS)) return;
    event.preventDefault();
    if (isMark) return toggle(row);
    if (!step) return go(linkOf(row, TABS[event.key]));
    chosen = rowAt(cursor + step);
    grid.scrollTop = Math.min(cursor * ROW, Math.max(grid.scrollTop, (cursor + 2) * ROW - viewport.height));
  }
</script>

{#if view.error || (view.isLoading && !view.shown.length)}<div class="panel"><Waiting error={view.error} /></div>
{:else if !view.shown.length}
  <p class="panel empty">
    No {titleOf(kind)}{namespace && kind.isNamespaced ? ` in ${namespace}` : ""}{view.rows.size || query.labelSelector
      ? " match"
      : ""}.
  </p>
{:else}
  <div
    class="panel fill"
    role="grid"
    tabindex="0"
    aria-label={titleOf(kind)}
    aria-rowcount={view.shown.length + 1}
    aria-activedescendant={visible[cursor - viewport.first] && `row-${cursor}`}
    style:--columns={(canMark ? "32px " : "") + columns.map(([, column]) => width(column)).join(" ")}
    style:--row="{ROW}px"
    bind:this={grid}
    bind:clientHeight={viewport.height}
    onscroll={(event) => (viewport.top = event.currentTarget.scrollTop)}
    {onkeydown}
    {@attach () => () => (viewport.top = 0)}
  >
    <div class="head" role="row" aria-rowindex="1">
      {#if canMark}
        <div role="columnheader" class="mark">
          <input
            type="checkbox"
            aria-label="Mark all, up to {MARKED_MAX}"
            checked={marked.size > 0}
            indeterminate={marked.size > 0 && marked.size < view.shown.length}
            onchange={toggleAll}
          />
        </div>
      {/if}
      {#each columns as [at, column] (at)}
        {const name = $derived(column.name)}
        <div
          role="columnheader"
          aria-sort={sort === name ? "ascending" : sort === `-${name}` ? "descending" : undefined}
        >
          <button
            class="clip"
            disabled={!isSortable(column)}
            onclick={() => route.set({ sort: sort === name ? `-${name}` : name })}
          >
            {plain(name)}
          </button>
        </div>
      {/each}
    </div>
    <div
      role="rowgroup"
      style:height="{view.shown.length * ROW}px"
      style:padding-top="{Math.min(viewport.first, view.shown.length) * ROW}px"
    >
      <!-- A row that scrolls in takes the elements of one that scrolls out. -->
      {#each visible as row, offset ((viewport.first + offset) % visible.length)}
        {const index = $derived(viewport.first + offset)}
        <div id="row-{index}" role="row" aria-rowindex={index + 2} aria-selected={index === cursor}>
          {#if canMark}
            <div role="gridcell" class="mark">
              <input
                type="checkbox"
                tabindex="-1"
                aria-label="Mark"
                checked={marked.has(rowKey(row))}
                onchange={({ currentTarget }) => {
                  toggle(row);
                  currentTarget.checked = marked.has(rowKey(row));
                }}
              />
            </div>
          {/if}
          {#each columns as [at, column] (at)}
            {const text = $derived(plain(view.rows.text(row, at, clock.now)))}
            <div role="gridcell" class="clip" title={text.length > 24 ? text : undefined}>
              {#if at === 0}<a href={linkOf(row)} tabindex="-1">{text}</a>
              {:else if !text}<span class="muted">–</span>
              {:else if isReadiness(column, text)}<Status
                  {text}
                  tone={/^(True|(\d+)\/\2)$/.test(text) ? "good" : "warn"}
                />
              {:else if isState(column)}<Status {text} />{:else}{text}{/if}
            </div>
          {/each}
        </div>
      {/each}
    </div>
  </div>
  <small>
    {filter && `${number(view.shown.length)} of `}{number(view.rows.size)}
    {view.rows.size === 1 ? kind.kind : titleOf(kind)}{view.isLoading ? " so far…" : ""}{view.isCut
      ? ". There may be more: choose a namespace."
      : ""}
  </small>
{/if}
{#if marked.size}<Selection {kind} {marked} />{/if}

<style>
  [role="grid"] {
    /* The elements of a row are reused, so the browser must not scroll after them. */
    overflow-anchor: none;
    contain: strict;
    outline: none;
    overflow-anchor: none;
  }
  [role="row"] {
    border-bottom: 1px solid var(--line);
    display: grid;
    grid-template-columns: var(--columns);
    height: var(--row);
    line-height: calc(var(--row) - 1px);
    min-width: min-content;
  }
  [role="gridcell"],
  button {
    padding: 0 0 0 var(--s4);
  }
  .mark {
    align-items: center;
    display: flex;
    padding-left: var(--s4);
  }
  button:disabled {
    opacity: 1;
  }
  .head {
    background: var(--surface);
    position: sticky;
    top: 0;
    z-index: 1;
  }
  button {
    background: none;
    border: 0;
    color: var(--muted);
    display: block;
    font-size: var(--small);
    height: 100%;
    outline-offset: -2px;
    text-align: left;
    width: 100%;
  }
  [aria-sort] button {
    color: var(--ink);
  }
  [aria-sort="ascending"] button::after {
    content: " ↑" / "";
  }
  [aria-sort="descending"] button::after {
    content: " ↓" / "";
  }
  [aria-selected]:hover {
    background: var(--page);
  }
  [role="grid"]:focus-visible [aria-selected="true"] {
    background: var(--raised);
    box-shadow: inset 2px 0 var(--ink);
  }
  a {
    font-weight: 500;
    padding-block: var(--s2);
  }
  a:not(:hover) {
    text-decoration: none;
  }
</style>
