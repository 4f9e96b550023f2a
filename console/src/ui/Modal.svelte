<script lang="ts">
  import type { Snippet } from "svelte";
  let {
    label,
    isWide = false,
    onclose,
    children,
  }: { label: string; isWide?: boolean; onclose: () => void; children: Snippet } = $props();
  function open(dialog: HTMLDialogElement) {
    const opener = document.activeElement as HTMLElement | null;
    dialog.showModal();
    return () => opener?.focus();
  }
</script>

<dialog class={["panel", { isWide }]} aria-label={label} closedby="any" {onclose} {@attach open}>
  {@render children()}
</dialog>

<style>
  dialog {
    box-shadow: 0 16px 48px #0004;
    color: var(--ink);
    margin: 10dvh auto auto;
    max-height: 84dvh;
    padding: 0;
    width: 560px;
  }
  .isWide {
    width: 840px;
  }
  dialog::backdrop {
    background: #0007;
  }
</style>
