// Changes and Events on one time line. A cluster without a history has only the Events of the last hour.
import type { Event } from "kubernetes-types/core/v1";
import { scopesOf } from "../api/cluster.svelte";
import { type Options, request } from "../api/http";
import { type Change, hasHistory, insight } from "../api/insight";
import { listPath } from "../api/kinds.svelte";
import type { List, Reference } from "../api/types";

const READ_MAX = 300;

function fromEvent(event: Event) {
  const time =
    event.series?.lastObservedTime ?? event.lastTimestamp ?? event.eventTime ?? event.metadata.creationTimestamp ?? "";
  return {
    time,
    action: "event",
    user: "",
    object: event.involvedObject,
    summary: `${event.type} ${event.reason ?? ""}: ${event.message ?? ""}`,
  };
}

async function readAll<T>(paths: (string | undefined)[], options: Options): Promise<T[]> {
  return (await Promise.all(paths.flatMap((path) => (path ? request<List<T>>(path, options) : [])))).flatMap(
    (list) => list.items,
  );
}

/** The recent entries of a namespace, and those of one object even if they are older. The newest comes first. */
export async function readTimeline(
  namespace: string,
  about: (Reference & { id: string }) | undefined,
  options: Options,
) {
  let entries;
  if (hasHistory(about?.id)) {
    const queries = about
      ? [
          { kind: about.id, name: about.name, show: "edits,events", limit: 50 },
          ...(namespace ? [{ limit: READ_MAX }] : []),
        ]
      : [{ show: "edits", limit: 30 }];
    entries = await readAll<Change>(
      queries.map((query) => insight("changes", namespace, query)),
      options,
    );
  } else {
    const selectors = about
      ? [`involvedObject.kind=${about.kind},involvedObject.name=${about.name}`, ...(namespace ? [""] : [])]
      : ["type=Warning"];
    const paths = (await scopesOf("events", namespace)).flatMap((scope) =>
      selectors.map((fieldSelector) => listPath("events", scope, { fieldSelector, limit: READ_MAX })),
    );
    entries = (await readAll<Event>(paths, options)).map(fromEvent);
  }
  // An Event that repeats is shown once, at its last time.
  const keyOf = ({ object, action, time, summary }: (typeof entries)[number]) =>
    [object.kind, object.namespace, object.name, action === "event" ? summary : time].join();
  const groups = Map.groupBy(
    entries.toSorted((a, b) => Date.parse(b.time) - Date.parse(a.time)),
    keyOf,
  );
  return [...groups.values()].flatMap((group) => group.slice(0, 1));
}
