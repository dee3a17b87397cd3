# The documentation as a site. `make docs` builds it into build/site.
site_name: Covey
site_description: Serverless functions on your own Linux machines
repo_url: https://github.com/covey-dev/covey
edit_uri: edit/main/docs/
docs_dir: ../../docs
site_dir: ../../build/site
hooks: [hooks.py]

# Any of these fails the build.
strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
not_in_nav: /adr/0*.md

theme:
  name: material
  custom_dir: theme
  font: false # no requests to other sites
  favicon: assets/icon.svg
  icon: {logo: material/bird}
  features: [content.code.copy, content.action.edit, navigation.footer, navigation.sections, navigation.tabs, navigation.top, search.highlight]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default, primary: teal, accent: teal}
    - {media: "(prefers-color-scheme: dark)", scheme: slate, primary: teal, accent: teal}
extra_css: [assets/site.css]

markdown_extensions:
  - sane_lists
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 3
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}} # as on GitHub

nav:
  - Start:
      - Overview: README.md
      - tutorial.md
      - concepts.md
      - Functions in Go: guides/go.md
      - Tasks: guides/tasks.md
      - Many inputs: guides/map.md
      - Operations: guides/operations.md
  - Guides:
      - Write a function:
          - First steps: guides/writing-functions.md
          - Python: guides/python.md
          - Tasks in Python: guides/python-tasks.md
          - JavaScript: guides/nodejs.md
          - Tasks in JavaScript: guides/nodejs-tasks.md
          - Web apps: guides/web-apps.md
          - From a Go service: guides/go-service.md
          - Any program, WebAssembly: guides/exec.md
          - Container images: guides/images.md
          - gRPC plugins: guides/grpc-plugin.md
          - Dependencies: guides/dependencies.md
          - Interpreter versions: guides/runtimes.md
      - Build an app:
          - tutorial-gallery.md
          - Apps and releases: guides/apps.md
          - Events and triggers: guides/events.md
          - Background calls: guides/calls.md
          - Inside a transaction: guides/transactions.md
          - Locks, chords and schedules: guides/coordinate.md
          - Groups: guides/groups.md
          - Tables: guides/tables.md
          - Buckets: guides/buckets.md
          - Domains: guides/domains.md
          - WebSockets: guides/websockets.md
          - Kafka, NATS, PostgreSQL, webhooks: guides/connections.md
      - Run more work:
          - Scaling: guides/scaling.md
          - Versions and rollouts: guides/traffic.md
          - Jobs: guides/jobs.md
          - Durable functions: guides/durable-functions.md
          - Models: guides/models.md
          - Rented machines: guides/rented-machines.md
      - Secure it:
          - Secrets: guides/secrets.md
          - Permissions: guides/permissions.md
          - Outbound network: guides/network.md
          - Authorizers: guides/authorizers.md
          - Vulnerabilities: guides/advisories.md
          - A stolen machine: guides/stolen-machine.md
      - Run the cluster:
          - troubleshooting.md
          - Monitoring and the console: guides/monitoring.md
          - Behind a proxy: guides/proxies.md
          - Storage in S3: guides/s3-storage.md
      - Move from another platform:
          - From Celery or BullMQ: guides/from-celery.md
          - From AWS: guides/from-aws.md
          - Lambda packages: guides/lambda.md
          - AWS's APIs: guides/aws-services.md
          - From Azure: guides/from-azure.md
          - From Google Cloud: guides/from-google.md
          - From Cloudflare: guides/from-cloudflare.md
  - Reference:
      - Guarantees and limits: guarantees.md
      - Command line: reference/cli.md
      - covey.yaml: reference/covey-yaml.md
      - reference/runtimes.md
      - reference/packaging.md
      - reference/releases.md
      - reference/instances.md
      - reference/scaling.md
      - reference/routes.md
      - reference/http.md
      - reference/map.md
      - reference/durable.md
      - reference/delivery.md
      - reference/data.md
      - reference/connections.md
      - reference/limits.md
      - reference/text-files.md
      - reference/sdks.md
      - reference/python-tasks.md
      - reference/sandbox.md
      - reference/nodes.md
      - reference/storage.md
      - reference/monitoring.md
      - reference/security.md
      - reference/metrics.md
      - reference/aws.md
      - reference/platforms.md
      - reference/import.md
      - reference/compatibility.md
      - threat-model.md
      - untested.md
      - SECURITY.md
  - Internals:
      - architecture.md
      - internals/scheduling.md
      - internals/scaling.md
      - internals/gossip.md
      - internals/raft.md
      - internals/platforms.md
      - internals/benchmarks.md
      - Design notes: adr/README.md
      - contributing.md
