# The test fills in the variables.
app: shop
sources:
  queue/packing: {}
  bucket/receipts: {}
functions:
  order:
    runtime: lambda
    handler: order.handler
    network: [$ENGINE]
    secrets: [ENGINE_KEY_ID, ENGINE_SECRET_KEY]
    env:
      AWS_ENDPOINT_URL_DYNAMODB: http://$ENGINE
      PYTHONPATH: $PYTHON_PACKAGES
    timeout: 3m
    startTimeout: 2m
    nodeSelector: {name: $NODE}
