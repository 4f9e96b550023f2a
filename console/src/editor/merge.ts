// A three-way merge of objects: what the user has changed is applied to the version that is stored now.
import { dig, isRecord } from "../api/types";

export interface Conflict {
  path: string;
  mine: unknown;
  theirs: unknown;
}

export function isEqual(a: unknown, b: unknown): boolean {
  if (Array.isArray(a) && Array.isArray(b)) return a.length === b.length && a.every((item, at) => isEqual(item, b[at]));
  return isRecord(a) && isRecord(b)
    ? Object.keys({ ...a, ...b }).every((key) => isEqual(dig(a, key), dig(b, key)))
    : a === b;
}

/** A copy without these fields, and without the maps that this leaves empty. */
export function without<T>(value: T, ...paths: string[][]): T {
  if (!isRecord(value) || !paths.length) return value;
  return Object.fromEntries(
    Object.entries(value).flatMap(([key, item]) => {
      const below = paths.filter(([first]) => first === key).map((path) => path.slice(1));
      const rest = without(item, ...below);
      return below.some((path) => !path.length || isEqual(rest, {})) ? [] : [[key, rest]];
    }),
  ) as T;
}

/** A list whose items have different names, such as containers or variables. */
function byName(list: unknown): Map<unknown, unknown> | undefined {
  if (!Array.isArray(list)) return;
  const items = new Map(list.map((item: unknown) => [dig(item, "name"), item]));
  return items.size === list.length && [...items.keys()].every((name) => typeof name === "string") ? items : undefined;
}

/** `resolve` gives the value of a field that both sides have changed. `undefined` is an absent field. */
export function merge(
  base: unknown,
  mine: unknown,
  theirs: unknown,
  resolve: (conflict: Conflict) => unknown,
  path = "",
): unknown {
  if (isEqual(base, mine) || isEqual(mine, theirs)) return theirs;
  if (isEqual(base, theirs)) return mine;
  // Removing the last label that one has seen must not remove those that others have added.
  if (
    (isRecord(mine) && isRecord(theirs)) ||
    (/\.(labels|annotations)$|^\.data$/.test(path) && isRecord(mine ?? {}) && isRecord(theirs ?? {}))
  ) {
    const keys = Object.keys({ ...(theirs as object), ...(mine as object) });
    return Object.fromEntries(
      keys
        .map((key) => [key, merge(dig(base, key), dig(mine, key), dig(theirs, key), resolve, `${path}.${key}`)])
        .filter(([, value]) => value !== undefined),
    );
  }
  const [old, my, their] = [base ?? [], mine, theirs].map(byName);
  if (!old || !my || !their) return resolve({ path: path.slice(1), mine, theirs });
  // The order matters, for init containers and for variables that name others.
  const [oldNames, myNames, theirNames] = [[...old.keys()], [...my.keys()], [...their.keys()]];
  const names = new Set(isEqual(oldNames, myNames) ? [...theirNames, ...myNames] : [...myNames, ...theirNames]);
  return [...names]
    .map((name) => merge(old.get(name), my.get(name), their.get(name), resolve, `${path}[${name}]`))
    .filter((item) => item !== undefined);
}
