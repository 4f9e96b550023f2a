<script lang="ts">
  import { cluster } from "../api/cluster.svelte";
  import { connection } from "../api/connection.svelte";
  import { config, signOut } from "../api/session.svelte";
  import { shortUser } from "../ui/format";
  import icon from "./icon.svg";
  import { sections } from "./pages";
  import { href, route } from "./route.svelte";
  import { switchTheme, theme } from "./theme.svelte";
  let { onhelp }: { onhelp: () => void } = $props();
</script>

<nav class="stack" aria-label="Pages">
  <div class="brand">
    <img src={icon} alt="" width="24" height="24" /><strong class="clip">{config.cluster ?? location.hostname}</strong>
  </div>
  {#each sections().filter(([, pages]) => pages.length) as [heading, pages] (heading)}
    <div>
      {#if heading}<small>{heading}</small>{/if}
      {#each pages as [path, title] (path)}<a
          class="clip"
          href={href([path])}
          aria-current={route.parts[0] === path ? "page" : undefined}
        >
          {title}
        </a>{/each}
    </div>
  {/each}
  <footer class="stack tight">
    <span class="clip" title={cluster.user}>{shortUser(cluster.user)}</span>
    <small class="clip">{connection.version}</small>
    <div class="row">
      <button class="compact" onclick={switchTheme}>{theme() === "dark" ? "Light" : "Dark"}</button>
      <button class="compact" data-key="?" onclick={onhelp}>Keys</button>
      {#if config.mode === "hosted"}<button class="compact" onclick={signOut}>Sign out</button>{/if}
    </div>
  </footer>
</nav>

<style>
  nav {
    min-height: 100%;
    padding: var(--s3) var(--s2);
  }
  .brand,
  a,
  div > small,
  footer {
    padding: var(--s1) var(--s3);
  }
  .brand {
    display: flex;
    font-size: var(--large);
    gap: var(--s2);
  }
  a {
    border-radius: 6px;
    display: block;
    text-decoration: none;
  }
  a:hover,
  [aria-current] {
    background: var(--raised);
  }
  [aria-current] {
    font-weight: 600;
  }
  footer {
    margin-top: auto;
  }
</style>
