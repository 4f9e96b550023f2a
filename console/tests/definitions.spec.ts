// The stock server of these tests writes to the same datastore, and stores definitions in an older version.
import { expect, object, STOCK, test } from "./fixtures";

test("a definition that the stock server has stored is read unchanged", ({ cluster }) => {
  const version = (name: string, field: string) => ({
    name,
    served: true,
    storage: name === "v1",
    subresources: field === "size" ? { status: {} } : undefined,
    selectableFields: [{ jsonPath: `.${field}` }],
    additionalPrinterColumns: [{ name: field, type: "string", jsonPath: `.${field}` }],
    schema: { openAPIV3Schema: { type: "object", properties: { [field]: { type: "string", default: "any" } } } },
  });
  const webhook = {
    conversionReviewVersions: ["v1"],
    clientConfig: { service: { namespace: "default", name: "none" } },
  };
  // What all versions have in common is stored once.
  for (const [field, conversion] of Object.entries({ size: undefined, colour: { strategy: "Webhook", webhook } })) {
    const [group, versions] = [`${field}.${cluster.namespace}.example`, [version("v1", "size"), version("v2", field)]];
    const spec = { group, scope: "Namespaced", names: { plural: "hats", kind: "Hat" }, versions, conversion };
    const definition = object("apiextensions.k8s.io/v1/CustomResourceDefinition", `hats.${group}`, { spec });
    const read = (words: string) => JSON.parse(cluster.kubectl(`${words} -o json`));
    const stock = JSON.parse(
      cluster.kubectl(`-s ${STOCK} create --validate=false -f - -o json`, JSON.stringify(definition)),
    ).spec;
    expect(read(`get crd hats.${group}`).spec).toEqual(stock);
    // Whoever has written the status, the last write is now the stock server's.
    read(`-s ${STOCK} label crd hats.${group} by=stock`);
    expect(read(`get crd --field-selector metadata.name=hats.${group}`).items[0].spec).toEqual(stock);
    cluster.kubectl(`delete crd hats.${group}`);
  }
});
