const MARGIN_ROWS = 8;

/** Which rows of one height are on the screen. Only those become elements. */
export class Viewport {
  top = $state(0);
  height = $state(0);
  readonly rowHeight: number;
  constructor(rowHeight: number) {
    this.rowHeight = rowHeight;
  }
  get first() {
    return Math.max(0, Math.floor(this.top / this.rowHeight) - MARGIN_ROWS);
  }
  slice<T>(rows: T[]): T[] {
    return rows.slice(this.first, this.first + Math.ceil(this.height / this.rowHeight) + 2 * MARGIN_ROWS);
  }
}
