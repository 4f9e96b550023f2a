<script lang="ts">
  import type { Terminal } from "@xterm/xterm";
  import type { Pod } from "kubernetes-types/core/v1";
  import { patch, withQuery } from "../api/http";
  import { podPath } from "../api/kinds.svelte";
  import { whilePath } from "../api/live.svelte";
  import { can } from "../api/rights.svelte";
  import { nameOf, namespaceOf } from "../api/types";
  import { containersOf, containerState } from "../object/workloads";
  import { route } from "../shell/route.svelte";
  import Choice from "../ui/Choice.svelte";
  import Confirm from "../ui/Confirm.svelte";
  import { plain } from "../ui/format";
  import Waiting from "../ui/Waiting.svelte";
  import { connect, SHELL } from "./channel";
  import type { ScreenWindow } from "./screen";

  let { pods }: { pods?: Pod[] } = $props();
  const pod = $derived(pods?.find((it) => nameOf(it) === route.get("pod")));
  const containers = $derived(containersOf(pod ?? {}));
  const container = $derived(containers.find(({ name }) => name === route.get("container")));
  const path = $derived(podPath(namespaceOf(pod ?? {}), route.get("pod")));
  let terminal = $state.raw<Terminal>();
  let ended = $state.raw<{ text: string; lacksShell: boolean }>();
  let attempt = $state(0);
  let isAdding = $state(false);
  let image = $state(localStorage.getItem("debug image") ?? "busybox");
  let toolbar: HTMLElement;
  /** The debug container that this page has added. It ends when its shell is left. */
  let own = "";

  // The choice is written down, so that a rollout cannot move the user's typing into another pod.
  $effect(() => {
    const first = pods?.find((it) => it.status?.phase === "Running" && !it.metadata?.deletionTimestamp) ?? pods?.[0];
    if (first && !route.get("pod")) route.set({ pod: nameOf(first) });
    if (pod && !route.get("container"))
      route.set({
        container:
          pod.metadata?.annotations?.["kubectl.kubernetes.io/default-container"] || pod.spec?.containers[0]?.name,
      });
  });

  whilePath(
    () => terminal && container?.status?.state?.running && `${path} ${container.name} ${attempt}`,
    async (_, signal) => {
      if (!terminal || !container) return;
      const action =
        container.name === own ? "attach" : `exec?${new URLSearchParams(SHELL.map((word) => ["command", word]))}`;
      ended = undefined;
      terminal.reset();
      const end = await connect(
        terminal,
        withQuery(`${path}/${action}`, { container: container.name, stdin: true, stdout: true, tty: true }),
        signal,
      );
      if (!signal.aborted) ended = end;
    },
  );

  function onload(event: Event) {
    terminal = ((event.target as HTMLIFrameElement).contentWindow as ScreenWindow).terminal;
    terminal?.attachCustomKeyEventHandler(({ ctrlKey, key }) => {
      const isLeaving = ctrlKey && key === "]";
      if (isLeaving) toolbar.querySelector("select")?.focus();
      return !isLeaving;
    });
  }

  async function addDebugger() {
    const target = container?.role === "debug" ? containers.find(({ role }) => !role) : container;
    own = `debugger-${crypto.randomUUID().slice(0, 5)}`;
    // With the target's restrictions it passes the namespace's pod security.
    const added = {
      name: own,
      image,
      command: SHELL,
      stdin: true,
      stdinOnce: true,
      tty: true,
      securityContext: target?.securityContext,
      targetContainerName: target?.status?.state?.running && target.name,
    };
    await patch(`${path}/ephemeralcontainers`, { spec: { ephemeralContainers: [added] } }, "strategic-merge");
    localStorage.setItem("debug image", image);
    route.set({ container: own });
  }
</script>

<div class="row" data-commands bind:this={toolbar}>
  {#if pods?.length}
    <Choice label="Pod" name="pod" options={pods.map(nameOf)} />
    <Choice label="Container" name="container" options={containers.map(({ name }) => name)} />
  {/if}
  {#if pod && can("patch", "pods/ephemeralcontainers", namespaceOf(pod))}<button
      class={{ primary: ended?.lacksShell }}
      onclick={() => (isAdding = true)}
    >
      Add a debug container
    </button>{/if}
  <small class="end"><kbd>Ctrl ]</kbd> leaves the terminal</small>
</div>
{#if !pods}<Waiting />
{:else if !pod}<p class="notice">{pods.length ? "This pod is gone. Choose another." : "There is no pod."}</p>
{:else if !container?.status?.state?.running}<p class="notice" role="status">
    The container does not run: {plain(containerState(container?.status))}. {plain(
      container?.status?.state?.waiting?.message ?? "",
    )}
  </p>
{:else if ended}<p class="notice row" role="status">
    {plain(ended.text)}{#if !ended.lacksShell}<button class="compact" onclick={() => attempt++}>
        Connect again
      </button>{/if}
  </p>{/if}
<iframe class="panel fill screen" title="Terminal" src="terminal.html" {onload}></iframe>
{#if isAdding}
  <Confirm title="Add a debug container" verb="Add" act={addDebugger} onclose={() => (isAdding = false)}>
    <p>It sees the container's processes and network. It ends when you leave its shell, and stays listed in the pod.</p>
    <label class="field">Image <input required spellcheck="false" autocapitalize="off" bind:value={image} /></label>
  </Confirm>
{/if}

<style>
  iframe {
    padding: var(--s3);
    width: 100%;
  }
</style>
