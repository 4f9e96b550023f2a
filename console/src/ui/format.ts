// Numbers, times and states, as kubectl writes them.

export type Tone = "good" | "warn" | "bad" | "idle";
const SECONDS = { y: 31_536_000, d: 86_400, h: 3600, m: 60, s: 1 };

export function age(seconds: number): string {
  const [unit, length] = Object.entries(SECONDS).find(([, length]) => seconds >= 2 * length) ?? ["s", 1];
  return `${Math.max(0, Math.floor(seconds / length))}${unit}`;
}

/** The seconds of `5m30s`, or NaN. */
export function parseAge(text: string): number {
  if (!/^(\d+[ydhms])+$/.test(text)) return NaN;
  return [...text.matchAll(/(\d+)(.)/g)].reduce(
    (sum, [, count, unit]) => sum + Number(count) * SECONDS[unit as keyof typeof SECONDS],
    0,
  );
}

/** The value of `100m` or `2Gi`, or NaN. */
export function quantity(text = "0"): number {
  const [, digits, prefix = " ", isBinary] = /^([+-]?[\d.]+(?:[eE][+-]?\d+)?)(?:([numkKMGTPE])(i)?)?$/.exec(text) ?? [];
  return Number(digits) * (isBinary ? 1024 : 1000) ** ("num kMGTPE".indexOf(prefix.replace("K", "k")) - 3);
}

const short = (value: number) => Number(value.toFixed(value < 10 ? 1 : 0));
export const cores = (value: number) =>
  value >= 1 || value === 0 ? count(short(value), "core") : `${short(value * 1000)}m`;
export function bytes(value: number): string {
  const power = Math.min(5, Math.floor(Math.log2(Math.max(value, 1)) / 10));
  return `${short(value / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB"][power]}`;
}
export const number = (value: number) => String(value).replace(/\B(?=(\d{3})+$)/g, ",");
export const count = (value: number, noun: string) => `${number(value)} ${noun}${value === 1 ? "" : "s"}`;
export const shortUser = (name: string) => name.replace(/^system:serviceaccount:(kube-system:)?/, "");

/** Makes the characters visible that would hide or reorder text. */
export const plain = (text: string) =>
  text.replace(/[^\P{Cc}\t\n]|\p{Bidi_Control}/gu, (it) => `\\u${it.charCodeAt(0).toString(16).padStart(4, "0")}`);

export function toneOf(state: string): Tone {
  if (/Err|BackOff|Fail|OOM|NotReady|Evicted|Lost|Invalid|Unknown|ExitCode|Unschedulable|^Down/.test(state))
    return "bad";
  if (/^(Running|Ready|Active|Bound|Available|Healthy)$/.test(state)) return "good";
  return /Pending|Creating|Init|Terminating|Disabled|Gated|Warning|Released|Starting|Updating|Degraded/.test(state)
    ? "warn"
    : "idle";
}
