// JSON in which whole numbers above 2^53 keep their digits, as BigInts.

const { rawJSON } = JSON as { rawJSON?: (text: string) => unknown };
const TOO_OLD = "This browser would round a large number in the object. Use a newer one.";

export function parseExactly(text: string): unknown {
  return JSON.parse(text, (_, value: unknown, context?: { source: string }) => {
    if (!Number.isInteger(value) || Number.isSafeInteger(value)) return value;
    if (!context) throw new Error(TOO_OLD);
    return /^-?\d+$/.test(context.source) ? BigInt(context.source) : value;
  });
}

export function toJson(value: unknown): string {
  return JSON.stringify(value, (key, item: unknown) => {
    if (typeof item === "number" && !Number.isFinite(item)) throw new Error(`${key}: ${item} is no number of JSON.`);
    if (typeof item !== "bigint") return item;
    if (!rawJSON) throw new Error(TOO_OLD);
    return rawJSON(String(item));
  });
}
