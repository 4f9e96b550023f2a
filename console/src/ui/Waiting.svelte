<!-- @component Stands in for what is loading, forbidden, or has failed. -->
<script lang="ts">
  import { hasCode, messageOf } from "../api/errors";
  import Failure from "./Failure.svelte";
  let { error }: { error?: unknown } = $props();
</script>

{#if hasCode(error, 403)}<p class="empty">Your rights do not include this.</p>
{:else if error}<div class="padded"><Failure text={messageOf(error)} /></div>
{:else}<div class="stack padded" role="progressbar" aria-label="Loading"><i></i><i></i></div>{/if}

<style>
  i {
    background: var(--raised);
    border-radius: var(--s1);
    height: var(--s4);
    width: 70%;
  }
  i + i {
    width: 45%;
  }
</style>
