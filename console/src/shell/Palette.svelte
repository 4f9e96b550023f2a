<script lang="ts">
  import { cluster } from "../api/cluster.svelte";
  import { request, sleep } from "../api/http";
  import { insight, type SearchResult } from "../api/insight";
  import { listableKinds, titleOf } from "../api/kinds.svelte";
  import { ONCE, poll } from "../api/live.svelte";
  import type { List } from "../api/types";
  import { plain } from "../ui/format";
  import Modal from "../ui/Modal.svelte";
  import { sections } from "./pages";
  import { go, href, objectHref, route } from "./route.svelte";
  import { switchTheme } from "./theme.svelte";

  interface Entry {
    title: string;
    note: string;
    aliases?: string[];
    run: () => void;
  }
  let { onclose }: { onclose: () => void } = $props();
  let typed = $state("");
  let at = $state(0);
  const text = $derived(typed.trim().toLowerCase());
  const found = poll(
    () => text.length > 1 && insight("searchresults", route.namespace, { text, limit: 20 }),
    ONCE,
    (path, options) => sleep(150, options.signal).then(() => request<List<SearchResult>>(path, options)),
  );

  const namespace = (ns: string): Entry => ({
    title: ns || "All namespaces",
    note: "Switch namespace",
    run: () => go(href(route.parts.slice(0, 1), { ns })),
  });
  const kinds = listableKinds();
  const fixed: Entry[] = [
    ...[...document.querySelectorAll<HTMLElement>("[data-commands] :is(button, a)")].map((it) => ({
      title: it.innerText,
      note: "On this page",
      run: () => it.click(),
    })),
    ...sections()
      .flatMap(([, pages]) => pages)
      .filter(([path]) => !kinds.some((kind) => kind.id === path))
      .map(([path, title]) => ({ title, note: "Page", run: () => go(href([path])) })),
    { title: "Create from YAML", note: "Page", run: () => go(href(["create"])) },
    { title: "Switch between light and dark", note: "Theme", run: switchTheme },
    ...["", ...cluster.namespaces].map(namespace),
    ...kinds.map((kind) => ({
      title: titleOf(kind),
      note: kind.apiVersion,
      aliases: [kind.id, kind.kind, ...kind.shortNames],
      run: () => go(href([kind.id])),
    })),
  ];
  function rank({ title, aliases = [] }: Entry) {
    return Math.max(
      ...[title, ...aliases]
        .map((it) => it.toLowerCase())
        .map((it) => +(it === text) + +it.startsWith(text) + +it.includes(text)),
    );
  }
  const entries = $derived([
    ...fixed
      .filter(rank)
      .sort((a, b) => rank(b) - rank(a))
      .slice(0, 12),
    ...(found.value?.items ?? [])
      .filter((it) => it.object.kind !== "Event" || it.field !== "metadata.name")
      .map(({ object, field, text }) => ({
        title: `${object.kind} ${object.name}`,
        note: field === "metadata.name" ? (object.namespace ?? "") : `${object.namespace} · ${text}`,
        run: () => go(objectHref(object)),
      })),
    // Other servers cannot say which namespaces are the user's.
    ...(!insight("visiblenamespaces") && /^[a-z0-9-]+$/.test(text) && !cluster.namespaces.includes(text)
      ? [namespace(text)]
      : []),
  ]);

  function choose(entry?: Entry) {
    if (entry) {
      onclose();
      setTimeout(entry.run);
    }
  }
  function onkeydown(event: KeyboardEvent) {
    const step = { ArrowDown: 1, ArrowUp: -1, Enter: 0 }[event.key];
    if (step === undefined) return;
    event.preventDefault();
    if (step === 0) return choose(entries[at]);
    at = (at + step + entries.length) % entries.length || 0;
    document.getElementById(`entry-${at}`)?.scrollIntoView({ block: "nearest" });
  }
</script>

<Modal label="Command palette" {onclose}>
  <input
    role="combobox"
    aria-label="Search"
    aria-expanded="true"
    aria-controls="entries"
    aria-activedescendant={entries[at] && `entry-${at}`}
    spellcheck="false"
    autocapitalize="off"
    placeholder="A page, kind or namespace{insight('searchresults') ? ', or any text in the cluster' : ''}"
    bind:value={typed}
    oninput={() => (at = 0)}
    {onkeydown}
  />
  <ul id="entries" role="listbox" aria-label="Results">
    {#each entries as entry, index (index)}
      <li id="entry-{index}" role="option" aria-selected={index === at} onclick={() => choose(entry)} {onkeydown}>
        <span class="clip">{plain(entry.title)}</span><small class="clip end">{plain(entry.note)}</small>
      </li>
    {/each}
  </ul>
  {#if !entries.length}<p class="empty">Nothing found.</p>{/if}
</Modal>

<style>
  input {
    border: 0;
    border-bottom: 1px solid var(--line);
    border-radius: 0;
    font-size: var(--large);
    height: 48px;
    outline: none;
    padding: var(--s4);
    width: 100%;
  }
  ul {
    max-height: 56dvh;
    overflow: auto;
    padding: var(--s1);
  }
  li {
    align-items: baseline;
    border-radius: 6px;
    cursor: pointer;
    display: flex;
    gap: var(--s4);
    padding: var(--s2) var(--s3);
  }
  small {
    flex-shrink: 20;
  }
  li:hover,
  [aria-selected="true"] {
    background: var(--raised);
  }
</style>
