// Where a line stands in a YAML text, judged by indentation. A parser cannot say while the line is half typed.

const LINE = /^([ -]*)(?:["']?([^\s#"':][^"':]*)["']?:(?: |$))?/;

/** The keys that lead to a line, with "-" for an item of a list, and the line's own key if it is complete. */
export function locate(lines: string[], at: number) {
  const start = lines.findLastIndex((line, index) => index <= at && line.startsWith("---")) + 1;
  const end = lines.findIndex((line, index) => index > at && line.startsWith("---"));
  const top = (key: string) =>
    /: *["']?([\w./-]+)/.exec(
      lines.slice(start, end < 0 ? undefined : end).find((line) => line.startsWith(`${key}:`)) ?? "",
    )?.[1] ?? "";
  const [, indent = "", key] = LINE.exec(lines[at] ?? "") ?? [];
  const path: string[] = [];
  let depth = indent.length;
  for (const line of lines.slice(start, at + 1).reverse()) {
    const [, { length } = "", parent] = LINE.exec(line) ?? [];
    if (parent && length < depth) {
      path.unshift(parent);
      depth = length;
    }
    // A dash may stand right below the key of its list.
    const dash = line.slice(0, length).indexOf("-") + 0.5;
    if (dash > 0 && dash < depth) {
      path.unshift("-");
      depth = dash;
    }
  }
  return { apiVersion: top("apiVersion"), kind: top("kind"), path, key };
}
