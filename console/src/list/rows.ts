// The rows of a list, sorted and filtered.
import type { Table } from "../api/types";
import { age, parseAge, quantity } from "../ui/format";

import { Texts } from "./texts";

/** `namespace/name`, the number of its listing, and its cells, each ended by a NUL. So rows compare by their names. */
export type Row = string;
export interface Column {
  name: string;
  /** Its cells are seconds since the epoch. */
  isTime: boolean;
  isExtra: boolean;
  /** Of its longest cell. */
  length: number;
  /** Its index in the server's rows; -1 for the namespace. */
  source: number;
  /** For a column of usage, its index in each entry of that. */
  usage?: number;
}
/** The CPU and the memory of each `namespace/name`. */
export type Usage = Map<string, [cpu: string, memory: string]>;
type Key = string | number;

/** Browsers do not scroll much further. */
export const ROWS_MAX = 400_000;
const CELL_MAX = 500;

const COLUMNS_MAX = 40;
/** A cell that repeats the row's name. */
const SAME = "\x01";
const NUL = 0;
const SLASH = "/".charCodeAt(0);

/** Returns the byte that follows each cell of a column. */
const separatorOf = (column: Column) => (column.source < 0 ? SLASH : NUL);
const holdsOnlyText = (column: Column) => column.name === "Name" || column.source < 0;
const mayBeginNumber = (byte: number) => byte === 0x2d || (byte >= 0x30 && byte <= 0x39);

function field(row: Row, at: number): string {
  let start = 0;
  while (at-- > 0) start = row.indexOf("\0", start) + 1;
  return row.slice(start, row.indexOf("\0", start));
}
export const rowNamespace = (row: Row) => row.slice(0, row.indexOf("/"));
export const rowKey = (row: Row) => field(row, 0);
export const rowName = (row: Row) => row.slice(row.indexOf("/") + 1, row.indexOf("\0"));

function sortKey(cell: string, column: Column): Key {
  if (column.usage !== undefined) return cell ? quantity(cell) : -1;
  if (!/^-?\d/.test(cell) || holdsOnlyText(column)) return cell;
  if (Number.isFinite(+cell)) return column.isTime ? -cell : +cell;
  if (/^\d+(\.\d+){3}$/.test(cell)) return cell.split(".").reduce((sum, part) => sum * 256 + Number(part), 0);
  const [, part, whole] = /^(\d+)\/(\d+)$/.exec(cell) ?? [];
  const value = whole
    ? Number(part) / Number(whole) || 0
    : column.name === "Duration"
      ? parseAge(cell)
      : quantity(cell);
  return Number.isNaN(value) ? cell : value;
}

const order = (a: Key = 0, b: Key = 0) =>
  a === b ? 0 : (typeof a === typeof b ? a < b : typeof a === "number") ? -1 : 1;

/** How many of the first `high` rows come before. */
function bisect(ids: number[], high: number, isBefore: (id: number) => boolean): number {
  let low = 0;
  // Pages come in order, so the end is tried first.
  for (let at = high - 1; low < high; at = (low + high) >> 1) {
    if (isBefore(ids[at] as number)) low = at + 1;
    else high = at;
  }
  return low;
}

function toCell(column: Column, value: unknown, created?: string): string {
  let text = (typeof value === "string" ? value : value == null ? "" : JSON.stringify(value)).slice(0, CELL_MAX);
  if (column.isTime) {
    const time =
      created && /^(Age|Created At)$/.test(column.name)
        ? Date.parse(created) / 1000
        : Date.now() / 1000 - parseAge(text);
    if (time) return time.toFixed();
  }
  // "3 (5m ago)" would go out of date.
  if (column.name === "Restarts") text = text.replace(/ \(\w+ ago\)$/, "");
  column.length = Math.max(column.length, text.length);
  return text === "<none>" ? "" : text.replaceAll("\0", "\\u0000");
}

export class Rows {
  columns: Column[] = [];
  private readonly texts = new Texts();

  private all: number[] = [];
  private shown: number[] = [];
  private added = new Set<number>();
  private removed = new Set<number>();
  /** The order and the filter of `shown`. Empty if it must be made anew. */
  private view = "";
  /** No row comes after it. */
  private lastKey = "";

  private sortBy = -1;
  private direction = 1;

  private usage?: Usage;

  constructor(
    private readonly hasNamespace: boolean,
    private readonly hasUsage = false,
  ) {}

  setUsage(usage?: Usage) {
    if (usage !== this.usage && this.columns[this.sortBy]?.usage !== undefined) this.view = "";
    this.usage = usage;
  }

  get size() {
    return this.all.length;
  }

  row = (id: number): Row => this.texts.get(id);

  private remove(id: number) {
    if (this.added.delete(id)) this.texts.free(id);
    else this.removed.add(id);
  }

  private cell(row: Row, at: number): string {
    const usage = this.columns[at]?.usage;
    if (usage !== undefined) return this.usage?.get(rowKey(row))?.[usage] ?? "";
    const cell = this.columns[at]?.source === -1 ? rowNamespace(row) : field(row, at + 2);
    return cell === SAME ? rowName(row) : cell;
  }

  /** Returns where a stored cell begins in `texts`. Those of usage are not stored. */
  private positionOf(id: number, at: number): number {
    if (this.columns[at]?.source === -1) return id;
    const position = this.texts.after(id, NUL, at + 2);
    const isName = this.texts.byteAt(position) === SAME.charCodeAt(0) && this.texts.byteAt(position + 1) === NUL;
    return isName ? this.texts.after(id, SLASH, 1) : position;
  }

  text(row: Row, at: number, now: number): string {
    const cell = this.cell(row, at);
    return this.columns[at]?.isTime && +cell ? age(now - +cell) : cell;
  }

  private define(definitions: NonNullable<Table["columnDefinitions"]>) {
    const all: { name: string; type: string; priority?: number; source: number; usage?: number }[] = definitions
      .slice(0, COLUMNS_MAX)
      .map((it, source) => ({ ...it, source }));
    // The server's rows have no cell with this index.
    const usageColumns = ["CPU", "Memory"].map((name, usage) => ({ name, type: "string", source: Infinity, usage }));
    if (this.hasUsage)
      all.splice(
        all.findIndex(({ name }) => name === "Age"),
        0,
        ...usageColumns,
      );
    if (this.hasNamespace) all.splice(1, 0, { name: "Namespace", type: "string", source: -1 });
    if (all.map((it) => it.name).join() === this.columns.map((it) => it.name).join()) return;
    this.view = "";
    this.columns = all.map(({ name, type, priority, source, usage }) => ({
      name,
      source,
      usage,
      length: usage === undefined ? 0 : 6,
      isExtra: !!priority && name !== "Node",
      isTime: type === "date" || (type === "string" && /^(Age|Last Seen|First Seen|Last Schedule)$/.test(name)),
    }));
  }

  /** Takes a page or an event of the listing with this number. The first has 1. */
  put(table: Table, listing: number, isDeleted = false) {
    if (table.columnDefinitions?.length) this.define(table.columnDefinitions);
    const fields = ["", String(listing), ...this.columns.map(() => ""), ""];

    for (const { cells, object } of table.rows ?? []) {
      const { name = "", namespace = "", creationTimestamp } = object?.metadata ?? {};
      const key = `${namespace}/${name.replaceAll("\0", "\\u0000")}`;
      const at = key > this.lastKey ? this.size : bisect(this.all, this.size, (id) => this.row(id) < key);
      if (key > this.lastKey) this.lastKey = key;
      const old = this.all[at];
      const isKnown = old !== undefined && field(this.row(old), 0) === key;
      if (isKnown) this.remove(old);
      if (isKnown && isDeleted) this.all.splice(at, 1);
      if (isDeleted || (!isKnown && this.size >= ROWS_MAX)) continue;
      fields[0] = key;
      let next = 2;
      for (const column of this.columns) {
        const cell = toCell(column, column.source < 0 ? namespace : cells[column.source], creationTimestamp);
        fields[next++] = column.source < 0 ? "" : cell === name ? SAME : cell;
      }
      const id = this.texts.add(fields.join("\0"));
      this.all.splice(at, Number(isKnown), id);
      this.added.add(id);
    }
  }

  /** Removes what a whole listing of a namespace, or of all, has not had. */
  prune(namespace: string, listing: number) {
    const isGone = (row: Row) => +field(row, 1) !== listing && (!namespace || rowNamespace(row) === namespace);
    if (listing <= 1) return;
    // In place, because `shown` may be the same array.
    let kept = 0;
    for (const id of this.all)
      if (isGone(this.row(id))) this.remove(id);
      else this.all[kept++] = id;
    this.all.length = kept;
  }

  private key = (row: Row): Key => {
    const column = this.sortBy >= 0 && this.columns[this.sortBy];
    return column ? sortKey(this.cell(row, this.sortBy), column) : 0;
  };

  /** Where the object of a row is among those shown, or would be. */
  place(row: Row, high = this.shown.length): number {
    const [key, name] = [this.key(row), field(row, 0)];
    return bisect(this.shown, high, (id) => {
      const other = this.row(id);
      return (this.direction * order(this.key(other), key) || order(other, name)) < 0;
    });
  }

  /** Words must all occur; `status:crash` in that column, and `!running` not at all. */
  private matcher(filter: string): (id: number) => boolean {
    const tests = filter
      .toLowerCase()
      .split(/\s+/)
      .filter(Boolean)
      .map((term) => {
        const [word, now] = [term.replace(/^!/, ""), Date.now() / 1000];
        const at = this.columns.findIndex(({ name }) => word.startsWith(`${name.toLowerCase().replaceAll(" ", "")}:`));
        const wanted = at < 0 ? word : word.slice(word.indexOf(":") + 1);
        const searched = this.columns.flatMap((column, index) =>
          (at < 0 ? !column.isTime && column.usage === undefined : index === at) ? [{ column, index }] : [],
        );
        const pattern = new RegExp(wanted.replace(/\W/g, "\\$&"), "i");
        const isAscii = /^[ -~]*$/.test(wanted);
        // These loops run for every row, where a callback would be garbage.
        const isIn = (id: number) => {
          for (const { column, index } of searched) {
            const isFound =
              isAscii && !column.isTime && column.usage === undefined
                ? this.texts.includes(this.positionOf(id, index), separatorOf(column), wanted)
                : pattern.test(this.text(this.row(id), index, now));
            if (isFound) return true;
          }
          return false;
        };
        return (id: number) => !word || isIn(id) === (word === term);
      });
    return (id) => {
      for (const test of tests) if (!test(id)) return false;
      return true;
    };
  }

  /** The ids of the rows to show, valid until the next call. `sort` names a column, after a minus for descending. */
  select(filter: string, sort: string): number[] {
    const isAnew = this.view !== `${sort}\n${filter}`;
    if (isAnew) {
      [this.view, this.direction] = [`${sort}\n${filter}`, sort.startsWith("-") ? -1 : 1];
      this.sortBy = this.columns.findIndex(({ name }) => name === sort.replace(/^-/, ""));
    }
    if (!filter && this.sortBy < 0) {
      this.shown = this.all;
    } else {
      if (isAnew) this.shown = [];
      const fresh = isAnew ? this.all : this.all.filter((id) => this.added.has(id));
      let kept = 0;
      for (const id of this.shown) if (!this.removed.has(id)) this.shown[kept++] = id;
      this.merge(kept, this.sorted(filter ? fresh.filter(this.matcher(filter)) : fresh));
    }
    for (const id of this.removed) this.texts.free(id);
    [this.added, this.removed] = [new Set(), new Set()];
    return this.shown;
  }

  /** Rows with equal keys keep their order. */
  private sorted(ids: number[]): Int32Array {
    const column = this.columns[this.sortBy];
    if (!column) return new Int32Array(ids);
    const separator = separatorOf(column);
    // A key is a number, or the position of a text.
    const keys = new Float64Array(ids.length);
    const isText = new Uint8Array(ids.length);
    const places = new Int32Array(ids.length);
    ids.forEach((id, at) => {
      places[at] = at;
      if (column.usage !== undefined) {
        keys[at] = Number(this.key(this.row(id)));
        return;
      }
      const position = this.positionOf(id, this.sortBy);
      const mayBeNumber = !holdsOnlyText(column) && mayBeginNumber(this.texts.byteAt(position));
      const key = mayBeNumber ? sortKey(this.texts.get(position, separator), column) : "";
      keys[at] = typeof key === "number" ? key : position;
      isText[at] = Number(typeof key === "string");
    });
    function compare(texts: Texts, a: number, b: number): number {
      if (isText[a] !== isText[b]) return isText[a] ? 1 : -1;
      const left = keys[a] ?? 0;
      const right = keys[b] ?? 0;
      // Integers are passed without a box on the heap.
      return isText[a] ? texts.compare(left | 0, right | 0, separator) : Number(left > right) - Number(left < right);
    }
    return places
      .sort((a, b) => (this.direction > 0 ? compare(this.texts, a, b) : compare(this.texts, b, a)))
      .map((at) => ids[at] ?? 0);
  }

  /** Adds to the first `from` rows that are shown: from the end and in place, so that each old row moves once. */
  private merge(from: number, fresh: Int32Array) {
    const { shown } = this;
    let to = (shown.length = from + fresh.length);
    for (const id of fresh.reverse()) {
      for (const at = from && this.place(this.row(id), from); from > at;) shown[--to] = shown[--from] as number;
      shown[--to] = id;
    }
  }
}
