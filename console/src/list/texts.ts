const CHUNK_BYTES = 1 << 20;
/** Places are multiples of this, so that one that is freed fits other texts. */
const GRAIN = 16;
/** No UTF-8 has this byte. */
const END = 0xff;
const [encoder, decoder] = [new TextEncoder(), new TextDecoder()];
const toLowerCase = (byte: number) => (byte >= 0x41 && byte <= 0x5a ? byte + 0x20 : byte);
const room = (length: number) => Math.ceil((length + 1) / GRAIN) * GRAIN;

/**
 * Many short texts, outside the JavaScript heap: the garbage collector would reserve three times their size.
 *
 * The id of a text is the position of its first byte. The methods that take positions create no strings, because the
 * garbage of one pass over all texts makes the browser enlarge its heap.
 */
export class Texts {
  private readonly chunks: Uint8Array[] = [];
  private readonly freed = new Map<number, number[]>();
  private readonly scratch = new Uint8Array(CHUNK_BYTES / 8);
  private end = 0;

  private chunk(id: number): Uint8Array {
    return (this.chunks[Math.floor(id / CHUNK_BYTES)] ??= new Uint8Array(CHUNK_BYTES));
  }

  private bytes(position: number, separator = END): Uint8Array {
    const chunk = this.chunk(position);
    const at = position % CHUNK_BYTES;
    return chunk.subarray(at, chunk.indexOf(separator, at));
  }

  add(text: string): number {
    let written = 0;
    while (written < text.length && text.charCodeAt(written) < 0x80) this.scratch[written] = text.charCodeAt(written++);
    if (written < text.length) ({ written } = encoder.encodeInto(text, this.scratch));
    let id = this.freed.get(room(written))?.pop();
    if (id === undefined) {
      const left = CHUNK_BYTES - (this.end % CHUNK_BYTES);
      id = this.end + (left < room(written) ? left : 0);
      this.end = id + room(written);
    }
    const chunk = this.chunk(id);
    for (let at = 0; at <= written; at++) chunk[(id % CHUNK_BYTES) + at] = at < written ? (this.scratch[at] ?? 0) : END;
    return id;
  }

  /** Returns a whole text by its id, or the part of one between a position and `separator`. */
  get(position: number, separator = END): string {
    const bytes = this.bytes(position, separator);
    // The decoder's strings are slow to make, and are freed late.
    const ascii = bytes.length < 4096 && (Reflect.apply(String.fromCharCode, null, bytes) as string);
    return ascii && !/[\x80-\xff]/.test(ascii) ? ascii : decoder.decode(bytes);
  }

  byteAt(position: number): number {
    return this.chunk(position)[position % CHUNK_BYTES] ?? END;
  }

  /** Returns the position after the next `count` separators. If the text ends before, that of its last byte. */
  after(position: number, separator: number, count: number): number {
    const chunk = this.chunk(position);
    const start = position % CHUNK_BYTES;
    let at = start;
    while (count > 0 && (chunk[at] ?? END) !== END) if (chunk[at++] === separator) count--;
    if (chunk[at] === END) at--;
    return position + at - start;
  }

  /** Compares the parts of texts that begin at two positions and end before `separator`. */
  compare(leftPosition: number, rightPosition: number, separator: number): number {
    const left = this.chunk(leftPosition);
    const right = this.chunk(rightPosition);
    let leftAt = leftPosition % CHUNK_BYTES;
    let rightAt = rightPosition % CHUNK_BYTES;
    for (; left[leftAt] === right[rightAt]; leftAt++, rightAt++) if (left[leftAt] === separator) return 0;
    if (left[leftAt] === separator) return -1;
    return right[rightAt] === separator ? 1 : (left[leftAt] ?? 0) - (right[rightAt] ?? 0);
  }

  /** Returns whether the part before `separator` has a word in any case. The word must be ASCII in lower case. */
  includes(position: number, separator: number, word: string): boolean {
    const chunk = this.chunk(position);
    for (let start = position % CHUNK_BYTES; ; start++) {
      for (let matched = 0; ; matched++) {
        if (matched === word.length) return true;
        const byte = chunk[start + matched] ?? separator;
        if (byte === separator) return false;
        if (toLowerCase(byte) !== word.charCodeAt(matched)) break;
      }
    }
  }

  free(id: number) {
    const size = room(this.bytes(id).length);
    if (!this.freed.get(size)?.push(id)) this.freed.set(size, [id]);
  }
}
