<script lang="ts">
  import { messageOf } from "../api/errors";
  import { beginSignIn, type Provider } from "../api/oidc";
  import { ask, config, session, signIn } from "../api/session.svelte";
  import Failure from "../ui/Failure.svelte";
  import icon from "./icon.svg";
  import { route } from "./route.svelte";
  let token = $state("");
  $effect(() => sessionStorage.setItem("wanted", route.path && route.hash));
  function submit(event: Event) {
    event.preventDefault();
    signIn({ token: token.trim() });
  }
</script>

<main class="panel stack">
  <div class="row">
    <img src={icon} alt="" width="32" height="32" />
    <h1>Keelson</h1>
  </div>
  <Failure text={session.notice} />
  {#if config.mode === "loopback"}
    <p>Open the last address that <code>keelson console</code> has printed. Each address works once.</p>
  {:else}
    {#await ask<Provider | null>("provider") then provider}
      {#if provider}<button class="primary" onclick={() => beginSignIn(provider)}>
          <span class="clip">Sign in at {new URL(provider.endpoint).hostname}</span>
        </button>{/if}
    {:catch error}<p class="notice warn">{messageOf(error)}</p>{/await}
    <form class="stack" onsubmit={submit}>
      <label class="field">
        Token <input type="password" autocomplete="off" required pattern="\s*[!-~]+\s*" bind:value={token} />
      </label>
      <button>Sign in with the token</button>
      <p><small><code>kubectl create token NAME</code> makes one for a ServiceAccount.</small></p>
    </form>
  {/if}
</main>

<style>
  main {
    margin: 18dvh auto 0;
    padding: var(--s5);
    width: min(400px, 92vw);
  }
</style>
