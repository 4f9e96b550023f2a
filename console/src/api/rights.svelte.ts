// What the user may do. It only decides what is offered: the server checks every request.
import { SvelteMap } from "svelte/reactivity";
import { create } from "./http";

type Question = [verb: string, resource: string, namespace?: string, name?: string];
const asked = new Map<string, Promise<boolean>>();
const answers = new SvelteMap<string, boolean>();
let round = $state(0);

async function review(...[verb, id, namespace, name]: Question): Promise<boolean> {
  // One question does for an administrator.
  if (verb !== "*" && (await allowed("*", "*.*"))) return true;
  const [, resource, group, subresource] = /^([^./]*)\.?([^/]*)\/?(.*)$/.exec(id) ?? [];
  const body = {
    apiVersion: "authorization.k8s.io/v1",
    kind: "SelfSubjectAccessReview",
    spec: { resourceAttributes: { verb, group, resource, subresource, namespace, name } },
  };
  return (
    await create<{ status: { allowed: boolean } }>("/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", body)
  ).status.allowed;
}

const keyOf = (question: Question) => question.join(" ").trim();

/** The resource is written as `deployments.apps/scale`. */
export function allowed(...question: Question): Promise<boolean> {
  const key = keyOf(question);
  const answer =
    asked.get(key) ??
    review(...question).then(
      (is) => {
        answers.set(key, is);
        return is;
      },
      (error: unknown) => {
        asked.delete(key);
        throw error;
      },
    );
  asked.set(key, answer);
  return answer;
}

/** The same for templates; `undefined` until the server has answered. */
export function can(...question: Question): boolean | undefined {
  void round;
  // The next round asks again.
  allowed(...question).catch(() => undefined);
  return answers.get("* *.*") || answers.get(keyOf(question));
}

export function reviewAgain() {
  asked.clear();
  round++;
}

/** Returns the text for an empty list of problems or changes, which leaves out what the user may not read. */
export function emptyText(namespace: string, forFullRights: string): string {
  if (can("list", "pods", namespace) !== false) return forFullRights;
  return namespace ? "Your rights do not include the pods of this namespace." : "Nothing that your rights include.";
}
