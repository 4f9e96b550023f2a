// An application with something for every page, and two faults.
import { deployment, object, script } from "./fixtures";

const resources = { requests: { cpu: "100m", memory: "256Mi" } };
const requests = `i=0; while sleep 0.5; do i=$((i+1)); echo "INFO  GET /products/$((RANDOM % 900)) 200 $((RANDOM % 40 + 3))ms"
  test $((i % 7)) != 0 || printf '\\e[33mWARN\\e[0m  timeout after 2s: POST http://checkout/orders\\n'; done`;
const service = (name: string) =>
  object("v1/Service", name, { spec: { selector: { app: name }, ports: [{ port: 80, targetPort: 8080 }] } });
const paths = [{ path: "/", pathType: "Prefix", backend: { service: { name: "storefront", port: { number: 80 } } } }];

export const SHOP = [
  object("v1/ConfigMap", "settings", { data: { CURRENCY: "EUR", PAGE_SIZE: "24" } }),
  object("v1/Secret", "database", { stringData: { username: "shop", password: "example" } }),
  object("v1/PersistentVolumeClaim", "pictures", {
    spec: { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "1Gi" } } },
  }),
  deployment(
    "storefront",
    2,
    {
      name: "web",
      resources,
      ...script(requests),
      envFrom: [{ configMapRef: { name: "settings" } }, { secretRef: { name: "database" } }],
      volumeMounts: [{ name: "pictures", mountPath: "/srv/pictures" }],
    },
    { volumes: [{ name: "pictures", persistentVolumeClaim: { claimName: "pictures" } }] },
  ),
  deployment("catalogue", 1, { resources }),
  deployment("checkout", 2, { resources, ...script("echo 'cannot reach the payment provider'; exit 1") }),
  deployment("reports", 1, { resources: { requests: { memory: "64Ti" } } }),
  ...["storefront", "checkout", "search"].map(service),
  object("networking.k8s.io/v1/Ingress", "shop", { spec: { rules: [{ host: "shop.example", http: { paths } }] } }),
];
