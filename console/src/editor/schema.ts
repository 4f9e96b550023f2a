// The fields of a kind, from the cluster's OpenAPI documents.
import { request } from "../api/http";
import { kindOf } from "../api/kinds.svelte";
import { dig } from "../api/types";

interface Schema {
  $ref?: string;
  allOf?: Schema[];
  type?: string;
  description?: string;
  enum?: unknown[];
  required?: string[];
  properties?: Record<string, Schema>;
  additionalProperties?: Schema | boolean;
  items?: Schema;
  "x-kubernetes-preserve-unknown-fields"?: boolean;
  "x-kubernetes-group-version-kind"?: { kind: string }[];
}
type Schemas = Record<string, Schema>;
const documents = new Map<string, Promise<Schemas>>();

export class Field {
  readonly schema: Schema;
  constructor(
    private readonly all: Schemas,
    schema: Schema,
  ) {
    this.schema = { ...all[(schema.$ref ?? schema.allOf?.[0]?.$ref)?.replace(/.*\//, "") ?? ""], ...schema };
  }
  get names() {
    return Object.keys(this.schema.properties ?? {});
  }
  get isClosed() {
    return (
      this.names.length > 0 && !this.schema.additionalProperties && !this.schema["x-kubernetes-preserve-unknown-fields"]
    );
  }
  get values() {
    return this.schema.type === "boolean"
      ? ["true", "false"]
      : (this.schema.enum ?? []).filter((it) => typeof it !== "object").map(String);
  }

  at(...[key, ...rest]: string[]): Field | undefined {
    if (key === undefined) return this;
    const child =
      key === "-"
        ? this.schema.items
        : ((dig(this.schema.properties, key) as Schema | undefined) ?? this.schema.additionalProperties);
    return typeof child === "object" ? new Field(this.all, child).at(...rest) : undefined;
  }
}

/** Without a schema the editor works, and the dry run finds the errors. */
export async function schemaOf(apiVersion: string, kind: string): Promise<Field | undefined> {
  if (!/^([\w.-]+\/)?\w+$/.test(apiVersion) || !kindOf({ apiVersion, kind })) return;
  const path = `/openapi/v3/${apiVersion.includes("/") ? "apis" : "api"}/${apiVersion}`;
  const document =
    documents.get(path) ??
    request<{ components: { schemas: Schemas } }>(path)
      .then((it) => it.components.schemas)
      .catch((): Schemas => ({}));
  documents.set(path, document);
  const all = await document;
  const root = Object.values(all).find((schema) =>
    schema["x-kubernetes-group-version-kind"]?.some((it) => it.kind === kind),
  );
  return root && new Field(all, root);
}
