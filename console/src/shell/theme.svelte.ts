import { MediaQuery } from "svelte/reactivity";

const system = new MediaQuery("prefers-color-scheme: dark");
let chosen = $state(localStorage.getItem("theme"));
export const theme = () => chosen || (system.current ? "dark" : "light");

/** Switching back to the system's theme follows the system again. */
export function switchTheme() {
  const next = theme() === "dark" ? "light" : "dark";
  localStorage.setItem("theme", (chosen = (next === "dark") === system.current ? "" : next));
}
