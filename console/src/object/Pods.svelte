<!-- @component From ReplicaSet or Job to pod to container. Pods in trouble come first. -->
<script lang="ts">
  import type { Pod } from "kubernetes-types/core/v1";
  import { can } from "../api/rights.svelte";
  import { nameOf } from "../api/types";
  import { href } from "../shell/route.svelte";
  import Ago from "../ui/Ago.svelte";
  import Card from "../ui/Card.svelte";
  import { count, plain, toneOf } from "../ui/format";
  import Items from "../ui/Items.svelte";
  import Link from "../ui/Link.svelte";
  import Status from "../ui/Status.svelte";
  import type { Family } from "./family.svelte";
  import { containersOf, containerState, isOwnedBy, podState, revisionOf } from "./workloads";

  let { id, namespace, family }: { id: string; namespace: string; family: Family } = $props();
  const pods = $derived.by(() => {
    const {
      bad = [],
      warn = [],
      good = [],
      idle = [],
    } = Object.groupBy(family.pods ?? [], (pod) => toneOf(podState(pod)));
    return family.pods && [...bad, ...warn, ...good, ...idle];
  });
  const groups = $derived(
    family.groups
      .map((owner) => ({ owner, pods: pods?.filter((pod) => isOwnedBy(pod, owner)) }))
      .filter((group, at) => at === 0 || group.pods?.length),
  );
</script>

{#snippet item(pod: Pod)}
  {const name = $derived(nameOf(pod))}
  <div class="row">
    <strong><Link to={{ kind: "Pod", namespace, name }} text={name} /></strong><Status text={podState(pod)} />
    <small class="end">
      {#if pod.spec?.nodeName}on <Link to={{ kind: "Node", name: pod.spec.nodeName }} text={pod.spec.nodeName} /> ·{/if}
      <Ago time={pod.metadata?.creationTimestamp} />
    </small>
  </div>
  {#each containersOf(pod) as { name: container, image, role, status } (container)}
    {const ended = $derived(status?.state?.terminated ?? status?.lastState?.terminated)}
    {const state = $derived(containerState(status))}
    <div class="row container">
      <Status text={container} tone={toneOf(state)} />
      <small class="grow">
        {plain(
          [
            role,
            state !== podState(pod) && state,
            status?.restartCount && count(status.restartCount, "restart"),
            ended?.exitCode && `exit code ${ended.exitCode}`,
            image,
          ]
            .filter(Boolean)
            .join(" · "),
        )}
      </small>
      {#if status?.containerID && can("get", "pods/log", namespace)}<a
          class="button compact"
          href={href(["pods", namespace, name], { tab: "logs", container })}
        >
          Logs
        </a>{/if}
      {#if status?.state?.running && can("create", "pods/exec", namespace)}<a
          class="button compact"
          href={href(["pods", namespace, name], { tab: "terminal", container })}
        >
          Shell
        </a>{/if}
    </div>
  {/each}
{/snippet}
<Card title={id === "pods" ? "Containers" : "Pods"}>
  {#snippet aside()}{#if family.selector}<a href={href(["pods"], { ns: namespace, labels: family.selector })}>
        As a list
      </a>{/if}{/snippet}
  {#each groups as { owner, pods } (nameOf(owner))}
    <small class="row group">
      <Link to={{ kind: id === "cronjobs.batch" ? "Job" : "ReplicaSet", namespace, name: nameOf(owner) }} />
      <span class="end">
        {#if revisionOf(owner)}revision {revisionOf(owner)} ·{/if}
        <Ago time={owner.metadata?.creationTimestamp} />
      </span>
    </small>
    <Items items={pods} error={family.error} step={10} key={nameOf} empty="No pods." {item} />
  {:else}<Items items={pods} error={family.error} step={10} key={nameOf} empty="No pods." {item} />{/each}
</Card>

<style>
  .group {
    background: var(--page);
    padding: var(--s2) var(--s4);
  }
  .container {
    border-left: 1px solid var(--edge);
    margin-left: var(--s1);
    padding-left: var(--s3);
    row-gap: var(--s1);
  }
</style>
