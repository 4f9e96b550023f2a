<script lang="ts">
  import { Viewport } from "../ui/viewport.svelte";
  import { type Line, pieces } from "./lines";
  let {
    log,
    search,
    isFollowing,
    hasPods,
    onleave,
  }: { log: { lines: Line[] }; search: string; isFollowing: boolean; hasPods: boolean; onleave: () => void } = $props();
  const ROW = 20;
  const viewport = new Viewport(ROW);
  const visible = $derived(viewport.slice(log.lines));
  const origin = ({ pod, container }: Line) => (hasPods ? `${pod.replace(/.*-/, "")}/${container}` : container);
  const width = $derived(Math.min(24, Math.max(0, ...visible.map((line) => origin(line).length))));

  function follow(element: HTMLElement) {
    if (!isFollowing) return;
    element.scrollTop = log.lines.length * ROW + viewport.height;
    viewport.top = element.scrollTop;
  }
  /** A new line would undo the scrolling before its event has come. */
  const leave = () => viewport.top > 0 && onleave();

  function onscroll({ currentTarget: { scrollTop, scrollHeight, clientHeight } }: { currentTarget: HTMLElement }) {
    if (scrollTop < viewport.top && scrollTop + clientHeight < scrollHeight - 2) onleave();
    viewport.top = scrollTop;
  }
</script>

<!-- svelte-ignore a11y_no_noninteractive_tabindex, a11y_no_noninteractive_element_interactions -->
<div
  class="panel fill"
  role="log"
  aria-label="Log"
  aria-live="off"
  tabindex="0"
  bind:clientHeight={viewport.height}
  {onscroll}
  onwheel={({ deltaY }) => deltaY < 0 && leave()}
  onkeydown={({ key }) => ["Home", "PageUp", "ArrowUp"].includes(key) && leave()}
  {@attach follow}
  style:--origin="{width}ch"
>
  <div
    style:height="{log.lines.length * ROW}px"
    style:padding-top="{Math.min(viewport.first, log.lines.length) * ROW}px"
  >
    {#each visible as line (line)}
      <div class="line">
        <time class="muted" datetime={line.time} title={line.time}>
          {new Date(line.time).toTimeString().slice(0, 8)}
        </time>
        <span class="muted clip" title="{line.pod}/{line.container}">{origin(line)}</span>
        <span class="message">
          {#each pieces(line.message, search) as { text, tone, isMatch }, at (at)}{#if isMatch}<mark>
                {text}
              </mark>{:else}<span class={tone}>{text}</span>{/if}{/each}
        </span>
      </div>
    {/each}
  </div>
</div>

<style>
  .fill {
    contain: strict;
    font: var(--small) / 20px var(--mono);
    overflow-anchor: none;
    padding: var(--s2) 0;
  }
  .line {
    display: grid;
    gap: var(--s3);
    grid-template-columns: 8ch min(var(--origin), 11vw) max-content;
    height: 20px;
    min-width: max-content;
    overflow: clip;
    padding: 0 var(--s3);
  }
  .line:hover {
    background: var(--page);
  }
  .message {
    white-space: pre;
  }
  .message span {
    color: var(--tone);
  }
</style>
