<!-- @component What surrounds every page. An element with `data-key` gets that key as its shortcut. -->
<script lang="ts">
  import { cluster, readCluster } from "../api/cluster.svelte";
  import { checkConnection, connection } from "../api/connection.svelte";
  import { poll } from "../api/live.svelte";
  import Choice from "../ui/Choice.svelte";
  import Modal from "../ui/Modal.svelte";
  import Waiting from "../ui/Waiting.svelte";
  import Keys from "./Keys.svelte";
  import Page from "./Page.svelte";
  import Palette from "./Palette.svelte";
  import { go, href, route } from "./route.svelte";
  import Sidebar from "./Sidebar.svelte";

  // A later failure must not take the page away, with its shell or its drain.
  let isReady = $state(false);
  const reading = poll(
    () => "cluster",
    30_000,
    () => readCluster().then(() => (isReady = true)),
  );
  let open = $state<"palette" | "keys" | "menu">();
  let main = $state<HTMLElement>();
  const onclose = () => (open = undefined);
  const onhelp = () => (open = "keys");

  $effect(() => {
    void checkConnection();
    const timer = setInterval(checkConnection, connection.trouble ? 1000 : 5000);
    return () => clearInterval(timer);
  });
  $effect(() => {
    document.title = `${route.parts.at(-1) || "overview"} · Keelson`;
    onclose();
    main?.scrollTo(0, 0);
    if (!main?.contains(document.activeElement)) main?.focus();
  });

  function onkeydown(event: KeyboardEvent) {
    const hasModifier = event.ctrlKey || event.metaKey || event.altKey;
    const [target] = event.composedPath();
    const isTyping = target instanceof Element && target.closest("input, select, [contenteditable]");
    if (event.defaultPrevented || document.querySelector("dialog") || (hasModifier ? event.key !== "k" : isTyping))
      return;
    const element = document.querySelector<HTMLElement>(`[data-key="${hasModifier ? ":" : CSS.escape(event.key)}"]`);
    if (!element) return;
    event.preventDefault();
    if (element instanceof HTMLInputElement) element.focus();
    else element.click();
  }

  /** An object stays in its namespace, so choosing another leads to the list. */
  function leaveObject() {
    if (route.parts.length > 2) go(href(route.parts.slice(0, 1)));
  }
</script>

<svelte:window {onkeydown} />
<div class="frame">
  <div class="side">
    <button class="unseen" onclick={() => main?.focus()}>Skip to the page</button><Sidebar {onhelp} />
  </div>
  <header onchange={leaveObject}>
    <button class="menu" onclick={() => (open = "menu")}>Menu</button>
    <Choice label="Namespace" name="ns" options={[["", "All namespaces"], ...cluster.namespaces]} />
    <button class="search end muted" data-key=":" onclick={() => (open = "palette")}>
      Search <kbd class="end">Ctrl K</kbd>
    </button>
  </header>
  <div role="status">
    {#if connection.trouble}<p class="notice warn">
        <strong>Connection lost.</strong> What you see may be out of date; trying again.
        <span class="muted">{connection.trouble}</span>
      </p>{/if}
  </div>
  <main class="stack" tabindex="-1" bind:this={main}>
    {#if isReady}
      {#key route.path}<svelte:boundary>
          <Page />{#snippet failed(error)}<Waiting {error} />{/snippet}
        </svelte:boundary>{/key}
    {:else}<Waiting error={reading.error} />{/if}
  </main>
</div>
{#if open === "palette"}<Palette {onclose} />
{:else if open === "keys"}<Keys {onclose} />
{:else if open === "menu"}<Modal label="Menu" {onclose}>
    <Sidebar {onhelp} /><button class="close" onclick={onclose}>Close</button>
  </Modal>{/if}

<style>
  .frame {
    display: grid;
    grid-template: auto auto 1fr / 228px 1fr;
    height: 100dvh;
  }
  .side {
    background: var(--surface);
    border-right: 1px solid var(--line);
    grid-row: span 3;
    overflow: auto;
  }
  header {
    background: var(--surface);
    border-bottom: 1px solid var(--line);
    display: flex;
    gap: var(--s2);
    padding: var(--s3) var(--s5);
  }
  main {
    outline: none;
    overflow: auto;
    padding: var(--s5);
    position: relative;
  }
  .notice {
    border-radius: 0;
    padding-inline: var(--s5);
  }
  .search {
    font-weight: 400;
    padding-right: var(--s1);
    width: 280px;
  }
  .menu {
    display: none;
  }
  .close {
    position: absolute;
    right: var(--s3);
    top: var(--s3);
  }
  @media (width < 800px) {
    .frame {
      grid-template-columns: 1fr;
    }
    .side,
    kbd {
      display: none;
    }
    .menu {
      display: block;
    }
    .search {
      padding-right: var(--s3);
      width: auto;
    }
    header,
    main {
      padding: var(--s3);
    }
  }
</style>
