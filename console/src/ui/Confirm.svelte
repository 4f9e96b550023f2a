<!-- @component Asks before a write. It stays open if `act` fails, or returns false. -->
<script lang="ts">
  import type { Snippet } from "svelte";
  import Failure from "./Failure.svelte";
  import Modal from "./Modal.svelte";
  import { Task } from "./task.svelte";
  interface Props {
    title: string;
    verb: string;
    act: () => Promise<unknown>;
    onclose: () => void;
    isReady?: boolean;
    isDanger?: boolean;
    isWide?: boolean;
    children: Snippet;
  }
  let { title, verb, act, onclose, isReady = true, isDanger, isWide, children }: Props = $props();
  const task = new Task();
  function submit(event: Event) {
    event.preventDefault();
    void task.run(async () => (await act()) === false || onclose());
  }
</script>

<Modal label={title} {isWide} {onclose}>
  <form class="stack" onsubmit={submit}>
    <h2>{title}</h2>
    {@render children()}
    <Failure text={task.error} />
    <div class="row">
      <button type="button" class="end" onclick={onclose}>Cancel</button>
      <button class={["primary", { bad: isDanger }]} disabled={!isReady || task.isBusy}>{verb}</button>
    </div>
  </form>
</Modal>

<style>
  form {
    padding: var(--s5);
  }
  h2 {
    font-size: var(--large);
  }
</style>
