// The lines of many containers, in the order of their times.
import { plain } from "../ui/format";

export interface Line {
  time: string;
  pod: string;
  container: string;
  message: string;
}
const LINES_MAX = 100_000;
const CHARACTERS_MAX = 20 << 20;
/** Of one line on the screen. */
const SHOWN_MAX = 8000;
const PIECES_MAX = 200;

/** With nine decimals, times compare as texts. */
export const fullTime = (time: string) => `${time.slice(0, 19)}.${time.slice(20, -1).padEnd(9, "0")}Z`;
export const byTime = (a: Line, b: Line) => (a.time < b.time ? -1 : +(a.time > b.time));
export const escapeRegExp = (text: string) => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");

/** It drops the oldest lines rather than fall behind. */
export class Buffer {
  lines: Line[] = [];
  /** All that were ever added. */
  count = 0;
  private characters = 0;
  private isSorted = true;

  add(line: Line) {
    this.isSorted &&= line.time >= (this.lines.at(-1)?.time ?? "");
    this.lines.push(line);
    this.count++;
    this.characters += line.message.length;
    if (this.lines.length > LINES_MAX || this.characters > CHARACTERS_MAX) {
      for (const old of this.sorted().splice(0, Math.ceil(this.lines.length / 10)))
        this.characters -= old.message.length;
    }
  }

  sorted(): Line[] {
    if (!this.isSorted) this.lines.sort(byTime);
    this.isSorted = true;
    return this.lines;
  }
}

/** Splits a line at its colours and at the matches of `search`. No other escape sequence has an effect. */
export function pieces(message: string, search: string) {
  const text =
    message.length > SHOWN_MAX
      ? `${message.slice(0, SHOWN_MAX)}… (the download has the rest)`
      : message.replace(/\r$/, "");
  let tone = "";
  // eslint-disable-next-line no-control-regex
  const all = text.split(/\x1b\[([\d;]*)m/).flatMap((part, at) => {
    if (at % 2 === 0)
      return (search ? part.split(new RegExp(`(${escapeRegExp(search)})`, "i")) : [part]).map((text, at) => ({
        text: plain(text),
        tone,
        isMatch: at % 2 === 1,
      }));
    for (const code of part.replace(/[34]8;(5|2;\d+;\d+);\d+/g, "39").split(";")) {
      if (/^(0*|[39]\d)$/.test(code)) tone = ["", "bad", "good", "warn"][Number(code) % 10] ?? "";
    }
    return [];
  });
  return all.length > PIECES_MAX ? [{ text: all.map((it) => it.text).join(""), tone: "", isMatch: false }] : all;
}
