# The test fills in the variables.
app: shop
sources:
  table/idempotency: {key: [id], expires: expiration}
  table/charges: {key: [id]}
  queue/approvals: {}
functions:
  pay:
    runtime: lambda
    handler: pay.handler
    timeout: 5m
    startTimeout: 2m
    nodeSelector: {name: $NODE}
    env: {PYTHONPATH: $PYTHON_PACKAGES}
