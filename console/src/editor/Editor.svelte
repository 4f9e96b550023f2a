<script lang="ts">
  import { forEachDiagnostic } from "@codemirror/lint";
  import { Compartment, EditorState } from "@codemirror/state";
  import { EditorView, keymap, type ViewUpdate } from "@codemirror/view";
  import { onMount } from "svelte";
  import { plain } from "../ui/format";
  import { fieldAt } from "./assist";
  import { extensions } from "./extensions";

  let { text = $bindable(), isReadOnly, onsave }: { text: string; isReadOnly: boolean; onsave: () => void } = $props();
  const access = new Compartment();
  let host: HTMLElement;
  let view = $state.raw<EditorView>();
  let help = $state.raw<Awaited<ReturnType<typeof fieldAt>>>();
  let errors = $state.raw<string[]>([]);

  function onUpdate({ state, docChanged, selectionSet }: ViewUpdate) {
    if (docChanged) text = state.doc.toString();
    if (docChanged || selectionSet) void fieldAt(state).then((found) => (help = found));
    const found: string[] = [];
    forEachDiagnostic(state, ({ message }, from) => found.push(`Line ${state.doc.lineAt(from).number}: ${message}`));
    errors = found.slice(0, 3);
  }

  onMount(() => {
    const save = keymap.of([{ key: "Mod-s", preventDefault: true, run: () => (onsave(), true) }]);
    // In a shadow root CodeMirror needs no style element, which the policy forbids.
    const made = new EditorView({
      doc: text,
      parent: host.attachShadow({ mode: "open" }),
      extensions: [extensions, save, access.of([]), EditorView.updateListener.of(onUpdate)],
    });
    view = made;
    return () => made.destroy();
  });
  $effect(() => view?.dispatch({ effects: access.reconfigure(EditorState.readOnly.of(isReadOnly)) }));
  $effect(() => {
    if (view && text !== view.state.doc.toString())
      view.dispatch({
        changes: { from: 0, to: view.state.doc.length, insert: text },
        selection: { anchor: Math.min(view.state.selection.main.head, text.length) },
      });
  });
</script>

<div class="fill both">
  <div class="panel host" bind:this={host}></div>
  <!-- svelte-ignore a11y_no_noninteractive_tabindex -->
  <section class="panel padded stack" aria-label="Help" tabindex="0">
    {#each errors as error, at (at)}<p class="notice bad">{plain(error)}</p>{/each}
    {#if help}
      {const { schema, names, values } = $derived(help.field)}
      <p><strong>{plain(help.name)}</strong> <small>{schema.type}</small></p>
      {#if schema.description}<p class="description">{plain(schema.description)}</p>{/if}
      {#if names.length || values.length}<div class="row">
          {#each [...names, ...values] as name, at (at)}<code class="chip">
              {plain(name)}{schema.required?.includes(name) ? " (required)" : ""}
            </code>{/each}
        </div>{/if}
    {:else}<p class="muted">
        The field at the cursor is explained here. <kbd>Ctrl&nbsp;Space</kbd> completes a name or value.
      </p>{/if}
  </section>
</div>

<style>
  .both {
    display: grid;
    gap: var(--s4);
    grid-template: 1fr / 1fr 320px;
  }
  .host {
    overflow: hidden;
  }
  .host:focus-within {
    border-color: var(--muted);
  }
  section {
    overflow: auto;
  }
  .description {
    white-space: pre-line;
  }
  @media (width < 1100px) {
    .both {
      gap: var(--s2);
      grid-template: 1fr 96px / 1fr;
    }
  }
</style>
