app: default
defaults: {timeout: 5m}
sources:
  table/notes: {}
  bucket/files: {}
functions:
  python-describe: {folder: python, runtime: python, handler: values.describe_event}
  python-echo: {folder: python, runtime: python, handler: values.echo}
  python-client: {folder: python, runtime: python, handler: values.client}
  nodejs-describe: {folder: node, runtime: nodejs, handler: values.describeEvent}
  nodejs-echo: {folder: node, runtime: nodejs, handler: values.echo}
  nodejs-client: {folder: node, runtime: nodejs, handler: values.client}
