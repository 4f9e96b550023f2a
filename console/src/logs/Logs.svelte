<script lang="ts">
  import type { Pod } from "kubernetes-types/core/v1";
  import { SvelteSet } from "svelte/reactivity";
  import { messageOf } from "../api/errors";
  import { whilePath } from "../api/live.svelte";
  import { nameOf } from "../api/types";
  import { coalesce } from "../api/watch";
  import { containersOf } from "../object/workloads";
  import { route } from "../shell/route.svelte";
  import Choice from "../ui/Choice.svelte";
  import Failure from "../ui/Failure.svelte";
  import Filter from "../ui/Filter.svelte";
  import { count, plain } from "../ui/format";
  import { Task } from "../ui/task.svelte";
  import Waiting from "../ui/Waiting.svelte";
  import { Buffer, byTime, type Line } from "./lines";
  import LogView from "./LogView.svelte";
  import { followSource, type Reader, sourcesOf } from "./sources";

  let { namespace, kind, name, pods }: { namespace: string; kind: string; name: string; pods?: Pod[] } = $props();
  const STREAMS_MAX = 40;
  const DOWNLOAD_MAX = 200 << 20;
  const range = $derived(route.get("since"));
  const selection = $derived({
    namespace,
    kind,
    name,
    pod: route.get("pod"),
    container: route.get("container"),
    search: route.get("q"),
    since: range === "all" ? "" : range,
    tail: range ? undefined : 2000,
  });
  const sources = $derived(sourcesOf(selection, pods ?? []));
  const [warnings, seen, task] = [new SvelteSet<string>(), new SvelteSet<string>(), new Task()];
  let live = $state.raw<{ lines: Line[]; count: number }>();
  let paused = $state.raw<typeof live>();
  let reading = $state.raw<{ reader: Reader; signal: AbortSignal; begun: Set<string> }>();
  const shown = $derived(paused ?? live);
  const present = $derived(new Set(pods?.map(nameOf)));

  whilePath(
    () => JSON.stringify(selection),
    (_, signal) => {
      const buffer = new Buffer();
      const publish = coalesce(() => signal.aborted || (live = { lines: buffer.sorted(), count: buffer.count }));
      const take = (line: Line) => {
        buffer.add(line);
        seen.add(line.pod);
        publish();
      };
      const warn = (text: string) => {
        warnings.add(text);
        publish();
      };
      live = paused = undefined;
      warnings.clear();
      reading = { reader: { take, warn, caughtUp: publish }, signal, begun: new Set() };
    },
  );

  $effect(() => {
    if (!reading) return;
    const { reader, signal, begun } = reading;
    for (const source of sources.slice(0, STREAMS_MAX)) {
      if (begun.has(source.id)) continue;
      begun.add(source.id);
      followSource(source, () => sources.some((it) => it.id === source.id && it.isLive), signal, reader).catch(
        (error: unknown) => reader.warn(messageOf(error)),
      );
    }
  });

  function pause() {
    paused ??= live && { ...live, lines: live.lines.toSorted(byTime) };
  }

  async function download() {
    const [lines, stop] = [[] as Line[], new AbortController()];
    let size = 0;
    const take = (line: Line) => ((size += line.message.length + 100) > DOWNLOAD_MAX ? stop.abort() : lines.push(line));
    for (const source of sourcesOf({ ...selection, tail: undefined }, pods ?? [])) {
      await source
        .read({ follow: false }, stop.signal, { take, warn: (text) => warnings.add(text), caughtUp() {} })
        .catch((error: unknown) => warnings.add(messageOf(error)));
      if (stop.signal.aborted) throw new Error("The log is over 200 MiB. Choose a pod or a shorter time.");
    }
    const href = URL.createObjectURL(
      new Blob(
        lines.sort(byTime).map((it) => `${it.time} ${it.pod}/${it.container} ${it.message}\n`),
        { type: "text/plain" },
      ),
    );
    Object.assign(document.createElement("a"), { href, download: `${name}.log` }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
  }
</script>

<div class="row" data-commands>
  <Filter label="Search the log" />
  {#if kind !== "pods"}<Choice
      label="Pod"
      name="pod"
      options={[
        ["", "All pods"],
        ...present,
        ...[...seen].filter((pod) => !present.has(pod)).map((pod): [string, string] => [pod, `${pod} (gone)`]),
      ]}
    />{/if}
  <Choice
    label="Container"
    name="container"
    options={[["", "All containers"], ...(pods ?? []).flatMap(containersOf).map(({ name }) => name)]}
  />
  <Choice
    label="Range"
    name="since"
    options={[
      ["", "Last 2,000"],
      ["15m", "Last 15 minutes"],
      ["1h", "Last hour"],
      ["all", "From the start"],
    ]}
  />
  <button data-key="p" class={{ primary: paused }} onclick={() => (paused ? (paused = undefined) : pause())}>
    {paused ? "Follow" : "Pause"}
  </button>
  <button disabled={task.isBusy} onclick={() => task.run(download)}>Download</button>
</div>
<Failure text={task.error} />
{#each [...warnings].slice(-3) as warning (warning)}<p class="notice warn">{plain(warning)}</p>{/each}
{#if sources.length > STREAMS_MAX}<p class="notice warn">
    These are {STREAMS_MAX} of {sources.length} containers. Choose a pod to see another.
  </p>{/if}
{#if shown?.lines.length}
  <LogView log={shown} search={selection.search} isFollowing={!paused} hasPods={kind !== "pods"} onleave={pause} />
  <small>
    {count(shown.lines.length, "line")}{shown.count > shown.lines.length ? "; the download has the older ones" : ""} · {paused
      ? `paused, ${count((live?.count ?? 0) - paused.count, "new line")}`
      : "following"}
  </small>
{:else if shown || (pods && !sources.length)}<p class="panel empty">
    {selection.search ? "No line matches yet." : "Nothing has been written yet."}
  </p>
{:else}<div class="panel"><Waiting /></div>{/if}
