<!-- @component A text field whose value is in the address. The key `/` leads to the first on a page. -->
<script lang="ts">
  import { route } from "../shell/route.svelte";
  let { label, name = "q", hint }: { label: string; name?: string; hint?: string } = $props();
  let timer: number | undefined;
  function type(text: string, ms: number) {
    clearTimeout(timer);
    timer = setTimeout(() => route.set({ [name]: text }), ms);
  }
  function onkeydown({ key }: KeyboardEvent) {
    if (key === "ArrowDown" || key === "Enter") document.querySelector<HTMLElement>("main .fill")?.focus();
  }
  $effect(() => () => clearTimeout(timer));
</script>

<input
  type="search"
  class="grow"
  aria-label={label}
  placeholder={hint ?? label}
  data-key="/"
  spellcheck="false"
  autocapitalize="off"
  value={route.get(name)}
  oninput={(event) => type(event.currentTarget.value, 150)}
  onchange={(event) => type(event.currentTarget.value, 0)}
  {onkeydown}
/>
