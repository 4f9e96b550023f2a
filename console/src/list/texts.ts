const CHUNK_BYTES = 1 << 20;
/** Places are multiples of this, so that one that is freed fits other texts. */
const GRAIN = 16;
/** No UTF-8 has this byte. */
const END = 0xff;
const [encoder, decoder] = [new TextEncoder(), new TextDecoder()];
const room = (length: number) => Math.ceil((length + 1) / GRAIN) * GRAIN;

/** Many short texts, outside the JavaScript heap: the garbage collector would reserve three times their size. */
export class Texts {
  private readonly chunks: Uint8Array[] = [];
  private readonly freed = new Map<number, number[]>();
  private readonly scratch = new Uint8Array(CHUNK_BYTES / 8);
  private end = 0;

  private chunk(id: number): Uint8Array {
    return (this.chunks[Math.floor(id / CHUNK_BYTES)] ??= new Uint8Array(CHUNK_BYTES));
  }

  private bytes(id: number): Uint8Array {
    const [chunk, at] = [this.chunk(id), id % CHUNK_BYTES];
    return chunk.subarray(at, chunk.indexOf(END, at));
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

  get(id: number): string {
    const bytes = this.bytes(id);
    // The decoder's strings are slow to make, and are freed late.
    const ascii = bytes.length < 4096 && (Reflect.apply(String.fromCharCode, null, bytes) as string);
    return ascii && !/[\x80-\xff]/.test(ascii) ? ascii : decoder.decode(bytes);
  }

  compare(a: number, b: number): number {
    const left = this.chunk(a);
    const right = this.chunk(b);
    for (a %= CHUNK_BYTES, b %= CHUNK_BYTES; left[a] === right[b]; a++, b++) if (left[a] === END) return 0;
    return left[a] === END ? -1 : right[b] === END ? 1 : (left[a] ?? 0) - (right[b] ?? 0);
  }

  clear() {
    this.end = 0;
    this.freed.clear();
  }

  free(id: number) {
    const size = room(this.bytes(id).length);
    if (!this.freed.get(size)?.push(id)) this.freed.set(size, [id]);
  }
}
