# The test fills in the variables.
app: shop
defaults:
  runtime: lambda
  timeout: 3m
  startTimeout: 2m
  nodeSelector: {name: $NODE}

sources:
  table/orders:
    key: [buyer, "placed:number"]
    indexes:
      byPhase: {key: [phase, "placed:number"], include: [total]}
  table/tasks:
    key: [pk, sk]
    indexes:
      gsi1pk-gsi1sk-index: {key: [gsi1pk, gsi1sk]}

functions:
  boto3: {folder: python, handler: with_boto3.handler, env: {PYTHONPATH: $PYTHON_PACKAGES}}
  pynamodb: {folder: python, handler: with_pynamodb.handler, env: {PYTHONPATH: $PYTHON_PACKAGES}}
  documents: {folder: nodejs, handler: documents.handler, env: {NODE_PATH: $NODE_MODULES}}
  electrodb: {folder: nodejs, handler: electro.handler, env: {NODE_PATH: $NODE_MODULES}}
  go: {folder: built}
