// What needs neither a browser nor a cluster.
import { expect, test } from "@playwright/test";
import { merge } from "../src/editor/merge";
import { locate } from "../src/editor/outline";
import { fromYaml, toYaml } from "../src/editor/yaml";
import { Rows } from "../src/list/rows";
import { Buffer } from "../src/logs/lines";
import { requestOf } from "../src/nodes/nodes";
import { highlight } from "../src/ui/highlight";

const columnDefinitions = ["Name", "Value"].map((name) => ({ name, type: "string" }));
const table = (cells: unknown[][]) => ({
  columnDefinitions,
  rows: cells.map((cells) => ({ cells, object: { metadata: { name: String(cells[0]) } } })),
});

test("after any pages and events, the rows are those that a fresh sort gives", () => {
  let [seed, listing, direction] = [1, 1, 1];
  const random = (below: number) => (seed = (seed * 48271) % 2147483647) % below;
  const [rows, model] = [new Rows(false), new Map<string, number>()];
  for (let step = 0; step < 400; step++) {
    const [isDeleted, isRelist] = [random(3) === 0, random(30) === 0];
    const batch = Array.from({ length: random(5) ? random(4) : 700 }, (): [string, number] => [
      `n${random(1500)}`,
      random(30),
    ]);
    if (isRelist) model.clear();
    rows.put(table(batch), isRelist ? ++listing : listing, isDeleted);
    if (isRelist) rows.prune("", listing);
    for (const [name, value] of batch)
      if (isDeleted) model.delete(name);
      else model.set(name, value);
    if (random(40) === 0) direction = -direction;
    if (random(2)) continue;
    const expected = [...model]
      .filter(([, value]) => value % 10 !== 7)
      .sort((a, b) => direction * (a[1] - b[1]) || (a[0] < b[0] ? -1 : 1));
    expect(
      rows
        .select("!value:7", direction > 0 ? "Value" : "-Value")
        .map((row) => [0, 1].map((at) => rows.text(rows.row(row), at, 0)))
        .join(),
    ).toBe(expected.join());
    expect(rows.size).toBe(model.size);
  }
});

test("cells sort by what they mean", () => {
  for (const values of [
    ["-1", "9", "10", "many", "many more", "ä"],
    ["500Mi", "2Gi", "1T"],
    ["2/9", "1/1"],
    ["10.0.0.9", "10.0.0.10"],
  ]) {
    const rows = new Rows(false);
    rows.put(table(values.toReversed().map((value, at) => [`n${at}`, value])), 0);
    expect(rows.select("", "Value").map((row) => rows.text(rows.row(row), 1, 0))).toEqual(values);
  }
});

test("a filter finds what the cells show, and namespaces sort by their names alone", () => {
  const rows = new Rows(true);
  const all = [
    ["team", "web", "CrashLoopBackOff"],
    ["team-b", "db", "Ärger"],
    ["zoo", "aaab", "aaab"],
  ];
  const toRow = ([namespace, name, value]: string[]) => ({
    cells: [name, value],
    object: { metadata: { namespace, name } },
  });
  rows.put({ columnDefinitions, rows: all.map(toRow) }, 1);
  const names = (filter: string, sort = "Namespace") =>
    rows
      .select(filter, sort)
      .map((id) => rows.text(rows.row(id), 0, 0))
      .join();
  for (const [filter, expected] of Object.entries({
    "": "web,db,aaab",
    LOOPback: "web",
    ärger: "db",
    "team !-b": "web",
    "value:aab": "aaab",
    "namespace:web": "",
    "team/web": "",
    "name:": "web,db,aaab",
  }))
    expect(names(filter), filter).toBe(expected);
  expect(names("", "")).toBe("db,web,aaab");
  expect(names("", "-Name")).toBe("web,db,aaab");
  expect(names("", "")).toBe("db,web,aaab");
});

test("a row from before a column was added has nothing in it", () => {
  const rows = new Rows(false);
  rows.put(table([["old", "1"]]), 1);
  const wider = ["Name", "Value", "Second", "Third"].map((name) => ({ name, type: "string" }));
  rows.put({ ...table([["young", "1", "2", "young"]]), columnDefinitions: wider }, 1);
  expect(rows.select("third:young", "Third").map((id) => rows.text(rows.row(id), 0, 0))).toEqual(["young"]);
});

test("a merge keeps both sides' changes, and names the fields where it cannot", () => {
  for (const row of [
    "{a: 1, b: 1}, {b: 1}, {a: 1, b: 2, c: 3}, {b: 2, c: 3}",
    "{a: {b: 1}}, {}, {a: {b: 2}}, {a: at a}",
    "{labels: {a: 1}}, {}, {labels: {a: 1, b: 2}}, {labels: {b: 2}}",
    "{args: [a]}, {args: [a, b]}, {args: [c]}, {args: at args}",
    "[{name: a, v: 1}], [{name: a, v: 2}], [{name: b}, {name: a, v: 1, w: 1}], [{name: b}, {name: a, v: 2, w: 1}]",
    "[{name: a}, {name: b}], [{name: b}, {name: a}], [{name: a, v: 1}, {name: b}], [{name: b}, {name: a, v: 1}]",
  ]) {
    const [[base, mine, theirs, expected]] = fromYaml(`[${row}]`) as unknown[][];
    expect(
      merge(base, mine, theirs, ({ path }) => `at ${path}`),
      row,
    ).toEqual(expected);
  }
});

test("YAML is read as kubectl reads it, and every text comes back as it was", () => {
  expect(fromYaml("\ufeffa: [., 0.5, yes, 0644, 2026-01-02, 12:30, 9007199254740993]\r\n---\r\n")).toEqual([
    { a: [".", 0.5, true, 420, "2026-01-02", "12:30", 9007199254740993n] },
  ]);
  for (const text of [
    "on",
    "y",
    "0644",
    "0o7",
    "1e3",
    "~",
    "",
    " a\n\n",
    "a\r\nb",
    "\ta\n b",
    "\n",
    "---",
    "\u001b",
    "1_0",
    "e1",
    ".",
  ]) {
    expect(fromYaml(toYaml({ [text]: text }).replace(/\r\n?/g, "\n"))).toEqual([{ [text]: text }]);
  }
});

test("highlighting keeps every character, and finds the keys", () => {
  const text = 'a: 1\nurl: http://b:80/#c\n"d: e": true\nf:\n- g: |\n    h: text\n\n  i: {}\n- plain\n# j: k\r\n';
  const keys = highlight(text).filter(({ type }) => type === "key");
  expect(keys.map((token) => token.text)).toEqual(["a", "url", '"d: e"', "f", "g", "i"]);
  for (const sample of [text, "+ a: b\n-\n", ": :\t- -", "a:b".repeat(600), "- ".repeat(900) + "#"])
    for (const hasMarks of [false, true])
      expect(highlight(sample, hasMarks).reduce((all, token) => all + token.text, "")).toBe(sample);
});

test("a half-typed line is found in both styles of lists", () => {
  for (const indent of ["", "  "]) {
    const lines = [
      "kind: A",
      "---",
      "kind: Pod",
      "spec:",
      "  containers:",
      ...["  - name: a", "  - env:", "    - name: b", "    ima"].map((line) => indent + line),
    ];
    expect(locate(lines, 7)).toMatchObject({ kind: "Pod", path: ["spec", "containers", "-", "env", "-"], key: "name" });
    expect(locate(lines, 8)).toMatchObject({ path: ["spec", "containers", "-"], key: undefined });
  }
});

test("a log keeps its newest lines within a bound", () => {
  for (const message of ["a", "a".repeat(60_000)]) {
    const buffer = new Buffer();
    for (let time = 100_000; time < 350_000; time++)
      buffer.add({ time: String(time), pod: "", container: "", message });
    expect(buffer.lines.length).toBeLessThanOrEqual(message === "a" ? 100_000 : 350);
    expect(buffer.sorted().at(-1)?.time).toBe("349999");
  }
});

test("requests count as the scheduler counts them", () => {
  const container = (cpu: string, restartPolicy?: string) => ({
    name: "",
    restartPolicy,
    resources: { requests: { cpu } },
  });
  expect(
    requestOf(
      {
        initContainers: [container("1", "Always"), container("4")],
        containers: [container("2")],
        overhead: { cpu: "500m" },
      },
      "cpu",
    ),
  ).toBe(5.5);
});
