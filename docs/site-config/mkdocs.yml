# `docs/site` builds this site. Paths in `nav` are relative to the root of the repository: see hook.py.
site_name: Keelson
site_description: Kubernetes in one binary, written in Rust
docs_dir: static
site_dir: ../../target/site
hooks: [hook.py]
watch: [.., ../../README.md]
# Links name files, so that the site can also be read from a disk. Search needs a web server.
use_directory_urls: false

theme:
  name: material
  # No web fonts: the site loads nothing from other hosts.
  font: false
  icon: {logo: material/sail-boat}
  features: [content.code.copy, navigation.footer, navigation.tabs, navigation.top, search.highlight]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: indigo
      toggle: {icon: material/weather-night, name: Switch to the dark theme}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: indigo
      toggle: {icon: material/weather-sunny, name: Switch to the light theme}
extra_css: [manual.css]

plugins: [search]

markdown_extensions:
  - tables
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 3
      # The same anchors as on GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

nav:
  - Home:
      - Keelson: README.md
      - All pages: docs/README.md
      - Changelog: CHANGELOG.md
      - Security policy: SECURITY.md
  - Getting started:
      - docs/getting-started/install.md
      - docs/getting-started/tutorial.md
      - docs/getting-started/applications.md
      - docs/getting-started/without-root.md
      - docs/getting-started/from-k3s.md
  - Guides:
      - Test your software:
          - docs/guides/test-clusters.md
          - docs/guides/envtest.md
          - docs/guides/local-clusters.md
      - Run a cluster:
          - docs/guides/cluster.md
          - docs/guides/configuration.md
          - docs/guides/machines.md
          - docs/guides/control-plane.md
          - docs/guides/add-ons.md
          - docs/guides/container-runtimes.md
          - docs/guides/across-networks.md
          - docs/guides/backup-and-upgrade.md
          - docs/guides/kubernetes-versions.md
          - docs/guides/helm-charts.md
          - docs/guides/import.md
          - docs/guides/node.md
          - docs/guides/production.md
          - docs/guides/sizing.md
      - Observe and repair:
          - docs/guides/observability.md
          - docs/guides/problems.md
          - docs/guides/history.md
          - docs/guides/logs.md
          - docs/guides/console.md
          - docs/guides/metrics.md
          - docs/guides/tracing.md
          - docs/guides/troubleshooting.md
          - docs/guides/unreadable-objects.md
      - Run workloads:
          - docs/guides/images.md
          - docs/guides/pods.md
          - docs/guides/scheduling.md
          - docs/guides/volumes.md
          - docs/guides/autoscaling.md
          - docs/guides/quota.md
          - docs/guides/devices.md
          - docs/guides/cpus-and-numa.md
          - docs/guides/extending.md
      - Networking:
          - docs/guides/services.md
          - docs/guides/load-balancers.md
          - docs/guides/ingress.md
          - docs/guides/gateway-api.md
          - docs/guides/dns.md
          - docs/guides/network-policy.md
          - docs/guides/network.md
          - docs/guides/service-addresses.md
      - Security:
          - docs/guides/security.md
          - docs/guides/tls.md
          - docs/guides/pod-certificates.md
          - docs/guides/identity.md
          - docs/guides/credentials.md
          - docs/guides/pod-security.md
          - docs/guides/admission.md
          - docs/guides/encryption.md
          - docs/guides/audit.md
          - docs/guides/flow-control.md
      - Replace one component:
          - docs/guides/standalone-components.md
          - docs/guides/datastore.md
          - docs/guides/disk-faults.md
          - docs/guides/migrate-from-etcd.md
          - docs/guides/kubelet.md
  - Reference:
      - docs/reference/common-tasks.md
      - docs/reference/flags.md
      - docs/reference/controllers.md
      - docs/reference/ingress-annotations.md
      - docs/reference/etcd-compatibility.md
      - docs/reference/limits.md
      - docs/reference/limitations.md
      - docs/reference/kubernetes-status.md
  - Design:
      - docs/design/how-keelson-works.md
      - ARCHITECTURE.md
      - Decisions:
          - docs/decisions/README.md
          - docs/decisions/[0-9]*.md
  - Benchmarks:
      - bench/README.md
      - bench/*/README.md
  - Development:
      - CONTRIBUTING.md
      - docs/development/*.md
      - jepsen/README.md
      - kvstore/sim/README.md
