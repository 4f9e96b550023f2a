// Where lines come from: one stream that Keelson has merged, or one for each container on other clusters.
import type { Pod } from "kubernetes-types/core/v1";
import { hasCode, isTransient, messageOf } from "../api/errors";
import { type Query, sleep, withQuery } from "../api/http";
import { insight } from "../api/insight";
import { podPath } from "../api/kinds.svelte";
import { readLines } from "../api/stream";
import { nameOf } from "../api/types";
import { containersOf } from "../object/workloads";
import { parseAge } from "../ui/format";
import { escapeRegExp, fullTime, type Line } from "./lines";

export interface Selection {
  namespace: string;
  kind: string;
  name: string;
  pod: string;
  container: string;
  search: string;
  since: string;
  tail?: number;
}
export interface Reader {
  take(line: Line): void;
  warn(text: string): void;
  caughtUp(): void;
}
export interface Source {
  id: string;
  /** More lines may come after its stream has ended. */
  isLive: boolean;
  read(options: { follow: boolean; after?: string }, signal: AbortSignal, reader: Reader): Promise<void>;
}
const RETRY_MS = 1500;
/** Nodes' lines do not arrive in order, so a stream is resumed a little earlier. */
const OVERLAP_MS = 5000;

function merged(path: string, { kind, name, pod, container, search, since, tail }: Selection): Source {
  const query = { ...(pod ? { name: pod } : { kind, name }), container, grep: search && `(?i)${escapeRegExp(search)}` };
  return {
    id: "merged",
    isLive: true,
    read: ({ follow, after }, signal, reader) =>
      readLines(
        withQuery(`${path}/all/log`, { ...query, follow, ...(after ? { since: after } : { since, tail }) }),
        "application/json",
        signal,
        (text) => {
          const record = JSON.parse(text) as Line | { warning: string } | { caughtUp: true };
          if ("warning" in record) reader.warn(record.warning);
          else if ("caughtUp" in record) reader.caughtUp();
          else
            reader.take({
              time: fullTime(record.time),
              pod: record.pod,
              container: record.container,
              message: record.message,
            });
        },
      ),
  };
}

function readContainer(
  { namespace, pod, container, search, since, tail }: Selection,
  previous: boolean,
): Source["read"] {
  const range: Query = { sinceSeconds: parseAge(since), tailLines: search ? undefined : tail };
  return ({ follow, after }, signal, reader) => {
    const query = { container, previous, follow, timestamps: true, ...(after ? { sinceTime: after } : range) };
    // Such a stream does not say where the past ends.
    setTimeout(reader.caughtUp, RETRY_MS);
    return readLines(withQuery(`${podPath(namespace, pod)}/log`, query), "*/*", signal, (text) => {
      const [, time, offset, message = ""] = /^(\d{4}-[\dT:.-]+)(Z|[+-]\d\d:\d\d) (.*)$/s.exec(text) ?? [];
      if (!time || !message.toLowerCase().includes(search.toLowerCase())) return;
      reader.take({
        time: fullTime(`${new Date(time + offset).toISOString().slice(0, 19)}${time.slice(19)}Z`),
        pod,
        container,
        message,
      });
    });
  };
}

export function sourcesOf(selection: Selection, pods: Pod[]): Source[] {
  const path = insight("loglines", selection.namespace);
  if (path) return [merged(path, selection)];
  const is = (wanted: string, name: string) => !wanted || wanted === name;
  return pods
    .filter((pod) => is(selection.pod, nameOf(pod)))
    .flatMap((pod) =>
      containersOf(pod)
        .filter(({ name }) => is(selection.container, name))
        .flatMap(({ name, status }) => {
          const runs = [status?.lastState?.terminated?.containerID, !status?.state?.waiting && status?.containerID];
          return runs.flatMap((id, at) =>
            id
              ? {
                  id,
                  isLive: at === 1 && !!status?.state?.running,
                  read: readContainer({ ...selection, pod: nameOf(pod), container: name }, at === 0),
                }
              : [],
          );
        }),
    );
}

/** Follows a source across broken connections, without repeating a line. */
export async function followSource(source: Source, isRunning: () => boolean, signal: AbortSignal, reader: Reader) {
  const newest = new Map<string, string>();
  while (!signal.aborted) {
    const [known, last] = [new Map(newest), [...newest.values()].sort().at(-1)];
    function take(line: Line) {
      const key = `${line.pod}/${line.container}`;
      if (line.time <= (known.get(key) ?? "")) return;
      newest.set(key, line.time);
      reader.take(line);
    }
    let isBroken = false;
    await source
      .read({ follow: true, after: last && new Date(Date.parse(last) - OVERLAP_MS).toISOString() }, signal, {
        ...reader,
        take,
      })
      .catch((error: unknown) => {
        isBroken = true;
        if (signal.aborted || isTransient(error)) return;
        // Other servers report a kubelet that is away with 500.
        if (!hasCode(error, 500)) throw error;
        reader.warn(messageOf(error));
      });
    await sleep(RETRY_MS, signal);
    if (!signal.aborted && !isBroken && !isRunning()) return;
  }
}
