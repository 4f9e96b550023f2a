<script lang="ts">
  import { plain, type Tone, toneOf } from "./format";
  let { text, tone }: { text: string; tone?: Tone } = $props();
</script>

<span class={tone ?? toneOf(text)}>{plain(text)}</span>

<style>
  span::before {
    background: var(--tone);
    border-radius: 50%;
    content: "";
    display: inline-block;
    height: var(--s2);
    margin: 0 6px 1px 0;
    width: var(--s2);
  }
  .bad,
  .warn {
    color: var(--tone);
    font-weight: 500;
  }
</style>
