<script lang="ts">
  import { untrack } from "svelte";
  import { cluster } from "../api/cluster.svelte";
  import { kindById, kindOf } from "../api/kinds.svelte";
  import { config } from "../api/session.svelte";
  import { dig, type KubeObject } from "../api/types";
  import { go, objectHref, route } from "../shell/route.svelte";
  import { keepDraft, readDraft } from "./drafts";
  import Editor from "./Editor.svelte";
  import Review from "./Review.svelte";
  import { fromYaml, toYaml } from "./yaml";

  let { id }: { id: string } = $props();
  const usual = config.namespace ?? "default";
  const namespace = $derived(
    route.namespace || (cluster.namespaces.includes(usual) ? usual : (cluster.namespaces[0] ?? usual)),
  );
  const [labels, containers] = [{ app: "example" }, [{ name: "main", image: "" }]];
  const workload = { selector: { matchLabels: labels }, template: { metadata: { labels }, spec: { containers } } };
  const job = { template: { spec: { restartPolicy: "Never", containers } } };
  const BEGINNINGS: Record<string, object> = {
    "deployments.apps": { spec: { replicas: 1, ...workload } },
    "statefulsets.apps": { spec: { replicas: 1, ...workload } },
    "daemonsets.apps": { spec: workload },
    "jobs.batch": { spec: job },
    "cronjobs.batch": { spec: { schedule: "0 3 * * *", jobTemplate: { spec: job } } },
    pods: { spec: { containers } },
    services: { spec: { selector: labels, ports: [{ port: 80, targetPort: 8080 }] } },
    configmaps: { data: { key: "value" } },
    secrets: { stringData: { key: "value" } },
    persistentvolumeclaims: { spec: { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "1Gi" } } } },
  };
  const kind = untrack(() => kindById(id));
  const base = toYaml(
    kind && { apiVersion: kind.apiVersion, kind: kind.kind, metadata: { name: "example" }, ...BEGINNINGS[kind.id] },
  );
  const key = `new ${kind?.id}`;
  let text = $state(readDraft(key)?.text ?? base);
  let isReviewing = $state(false);
  $effect(() => keepDraft(key, { base, text }));

  function edits() {
    const objects = fromYaml(text).flatMap((it) => (dig(it, "kind") === "List" ? dig(it, "items") : it));
    const isObject = (it: unknown): it is KubeObject =>
      ["apiVersion", "kind"].every((field) => typeof dig(it, field) === "string");
    if (!objects.length || !objects.every(isObject)) throw new Error("Each document needs an apiVersion and a kind.");
    return objects.map((it) => ({
      mine: kindOf(it)?.isNamespaced === false ? it : { ...it, metadata: { namespace, ...it.metadata } },
    }));
  }
  function ondone({ apiVersion, kind, metadata }: KubeObject) {
    text = base;
    go(objectHref({ apiVersion, kind, ...metadata }));
  }
  const onsave = () => (isReviewing = true);
</script>

<div class="row" data-commands>
  <p class="grow muted">
    One object or several, as YAML. Those without a namespace go into <strong>{namespace}</strong>.
  </p>
  <button disabled={text === base} onclick={() => (text = base)}>Discard</button>
  <button class="primary" onclick={onsave}>Review and create</button>
</div>
<Editor bind:text isReadOnly={false} {onsave} />
{#if isReviewing}<Review title="Create" verb="Create" {edits} {ondone} onclose={() => (isReviewing = false)} />{/if}
