<script lang="ts">
  import { finishSignIn } from "../api/oidc";
  import { openSession, session } from "../api/session.svelte";
  import Waiting from "../ui/Waiting.svelte";
  import Frame from "./Frame.svelte";
  import SignIn from "./SignIn.svelte";
  import { theme } from "./theme.svelte";
  const opened = openSession(finishSignIn);
  $effect.pre(() => {
    document.documentElement.style.colorScheme = theme();
  });
</script>

{#await opened then}{#if session.isSignedIn}<Frame />{:else}<SignIn />{/if}{:catch error}<Waiting {error} />{/await}
