// Unsaved texts outlive a change of page, a reload and a new sign-in. A Secret's stays in memory.
import { session } from "../api/session.svelte";

export interface Draft {
  base: string;
  text: string;
}
const open = new Map<string, Draft>();

addEventListener("beforeunload", (event) => open.size && session.isSignedIn && event.preventDefault());

export const readDraft = (key: string) =>
  open.get(key) ?? (JSON.parse(sessionStorage.getItem(`draft ${key}`) ?? "null") as Draft | null);

export function keepDraft(key: string, draft: Draft) {
  open.delete(key);
  sessionStorage.removeItem(`draft ${key}`);
  if (draft.text === draft.base) return;
  open.set(key, draft);
  try {
    if (!/kind["']?\s*:\s*["']?Secret\b/.test(draft.base + draft.text))
      sessionStorage.setItem(`draft ${key}`, JSON.stringify(draft));
  } catch {
    // The storage is full. The tab still asks before it closes.
  }
}
