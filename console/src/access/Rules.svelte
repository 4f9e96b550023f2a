<!-- @component Rules of RBAC, gathered by their verbs. -->
<script lang="ts">
  import type { PolicyRule } from "kubernetes-types/rbac/v1";
  import { plain } from "../ui/format";
  let { rules }: { rules: PolicyRule[] } = $props();
  function targets({ resources = [], apiGroups = [], resourceNames, nonResourceURLs }: PolicyRule) {
    if (nonResourceURLs) return nonResourceURLs.join(", ").replace(/^\*$/, "all other paths");
    const groups = apiGroups.join() && ` (${apiGroups.map((it) => it || "core").join(", ")})`;
    return (
      (resources.join(", ") + groups).replace(/^\* \(\*\)$/, "all resources") +
      (resourceNames?.length ? ` named ${resourceNames.join(", ")}` : "")
    );
  }
</script>

<dl>
  {#each [...Map.groupBy(rules, (rule) => rule.verbs.toSorted().join(", "))] as [verbs, same] (verbs)}
    <dt>{verbs === "*" ? "anything" : plain(verbs)}</dt>
    <dd>{plain([...new Set(same.map(targets))].join("; "))}</dd>
  {/each}
</dl>

<style>
  dl {
    font-size: var(--small);
    gap: var(--s2) var(--s4);
    grid-template-columns: minmax(104px, 1fr) 3fr;
  }
</style>
