import { messageOf } from "../api/errors";
import { noteChange } from "../api/live.svelte";

/** What a button has started: it runs once at a time, and keeps its error. */
export class Task {
  isBusy = $state(false);
  error = $state("");

  async run(work: () => Promise<unknown>) {
    if (this.isBusy) return;
    [this.isBusy, this.error] = [true, ""];
    try {
      await work();
      noteChange();
    } catch (error) {
      this.error = messageOf(error);
    }
    this.isBusy = false;
  }
}
