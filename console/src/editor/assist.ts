// Completion, errors and help, from the schema.
import type { CompletionSource } from "@codemirror/autocomplete";
import type { Diagnostic, LintSource } from "@codemirror/lint";
import type { EditorState } from "@codemirror/state";
import { isMap, isScalar, isSeq, type Scalar } from "yaml";
import { locate } from "./outline";
import { type Field, schemaOf } from "./schema";
import { parseDocuments } from "./yaml";

/** The field on the cursor's line, or the one that contains the line. */
export async function fieldAt({ doc, selection }: EditorState) {
  const { apiVersion, kind, path, key } = locate(doc.toJSON(), doc.lineAt(selection.main.head).number - 1);
  const whole = key ? [...path, key] : path;
  const field = (await schemaOf(apiVersion, kind))?.at(...whole);
  return field && { field, hasKey: !!key, name: whole.join(".").replaceAll(".-", "[]") || kind };
}

export const complete: CompletionSource = async (context) => {
  const [word, found] = [context.matchBefore(/\w*/), await fieldAt(context.state)];
  if (!found || !word || !(word.text || context.explicit)) return null;
  const keys = found.hasKey
    ? []
    : found.field.names.map((label) => ({ label, apply: `${label}: `, detail: found.field.at(label)?.schema.type }));
  return { from: word.from, options: [...keys, ...found.field.values.map((label) => ({ label }))], validFor: /^\w*$/ };
};

function check(node: unknown, field: Field | undefined, report: (at: Scalar, message: string) => void) {
  if (!field) return;
  if (isSeq(node)) for (const item of node.items) check(item, field.at("-"), report);
  else if (isMap(node)) {
    for (const { key, value } of node.items) {
      if (!isScalar(key) || typeof key.value !== "string") continue;
      const child = field.at(key.value);
      if (!child && field.isClosed) report(key, `There is no field "${key.value}" here.`);
      check(value, child, report);
    }
  } else if (isScalar(node) && node.value !== null) {
    const [wanted, given] = [field.schema.type, typeof node.value === "bigint" ? "integer" : typeof node.value];
    if (wanted && wanted !== given && !(wanted === "number" && given === "integer"))
      report(node, `This must be of type ${wanted}${wanted === "string" ? ": put it in quotes" : ""}.`);
    else if (field.values.length && !field.values.includes(String(node.value)))
      report(node, `Use one of ${field.values.join(", ")}.`);
  }
}

export const lint: LintSource = async ({ state: { doc } }) => {
  const found: Diagnostic[] = [];
  const add = ([from = 0, to = 0]: number[], message: string) =>
    found.push({ from: Math.min(from, doc.length), to: Math.min(to, doc.length), message, severity: "error" });
  for (const document of parseDocuments(doc.toString())) {
    for (const { pos, message } of document.errors) add(pos, message.replace(/ at line.*/s, "."));
    check(
      document.contents,
      await schemaOf(String(document.get("apiVersion")), String(document.get("kind"))),
      ({ range }, message) => add(range ?? [], message),
    );
  }
  return found;
};
