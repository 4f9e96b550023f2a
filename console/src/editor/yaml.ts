// YAML as kubectl reads it: `yes` is true and `0644` is octal, but a date and `12:30` are texts.
import { parseAllDocuments, stringify, type Tags } from "yaml";

function customTags(tags: Tags): Tags {
  return tags.flatMap((it): Tags => {
    if (typeof it === "string") return [it];
    if (it.format === "TIME" || /timestamp|binary|omap|pairs|set/.test(it.tag)) return [];
    // The library would take `.` and `e1` for numbers.
    return [
      it.tag.endsWith(":float") && !it.collection
        ? { ...it, test: new RegExp(`(?=[-+]?\\.?\\d)${it.test?.source}`) }
        : it,
    ];
  });
}
export const parseDocuments = (text: string) =>
  parseAllDocuments(text, { version: "1.1", customTags, intAsBigInt: true });
export const toYaml = (value: unknown) =>
  value === undefined
    ? ""
    : stringify(value, { version: "1.1", compat: "core", lineWidth: 0, aliasDuplicateObjects: false });

/** The documents that are not empty. */
export function fromYaml(text: string): unknown[] {
  const reviver = (_: unknown, value: unknown) =>
    typeof value === "bigint" && Number.isSafeInteger(Number(value)) ? Number(value) : value;
  return parseDocuments(text)
    .map((document) => {
      if (document.errors[0]) throw new Error(document.errors[0].message.replace(/:\n.*/s, "."));
      return document.toJS({ reviver }) as unknown;
    })
    .filter((value) => value !== null);
}
