<script lang="ts">
  import Plot from "uplot";
  import "uplot/dist/uPlot.min.css";
  import { theme } from "../shell/theme.svelte";
  import { age } from "../ui/format";
  let {
    label,
    times,
    values,
    format,
  }: { label: string; times: number[]; values: (number | null)[]; format: (value: number) => string } = $props();
  /** A young series is not squeezed into the last pixels of an hour. */
  const SAMPLES_MIN = 21;
  let width = $state(0);
  let pointed = $state<number | null>();
  const start = $derived(
    Math.min(
      values.findIndex((value) => value !== null),
      values.length - SAMPLES_MIN,
    ),
  );
  const at = $derived(pointed == null ? values.length - 1 : start + pointed);
  const peak = $derived(Math.max(...values.map(Number)));
  const ago = (at: number) => `${age((times.at(-1) ?? 0) - (times[at] ?? 0))} ago`;

  function draw(element: HTMLElement) {
    void theme();
    const plot = new Plot(
      {
        width,
        height: 72,
        legend: { show: false },
        axes: [{ show: false }, { show: false }],
        scales: { x: { time: false }, y: { range: [0, peak * 1.1 || 1] } },
        cursor: { y: false, drag: { x: false } },
        hooks: { setCursor: [({ cursor }) => (pointed = cursor.idx)] },
        series: [{}, { stroke: getComputedStyle(element).color, fill: "#8882", width: 1.5, points: { show: false } }],
      },
      [times.slice(start), values.slice(start)],
      element,
    );
    return () => plot.destroy();
  }
</script>

<figure>
  <figcaption class="row">
    <small>{label}</small><strong>{values[at] == null ? "–" : format(values[at])}</strong>
  </figcaption>
  <div class="plot" bind:clientWidth={width} {@attach draw}></div>
  <small class="row">{ago(pointed == null ? start : at)}<span class="end">peak {format(peak)}</span></small>
</figure>

<style>
  .plot {
    border-bottom: 1px solid var(--edge);
    height: 73px;
    margin: var(--s1) 0;
    overflow: hidden;
  }
</style>
