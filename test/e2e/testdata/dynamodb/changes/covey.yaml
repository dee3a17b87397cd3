# The test fills in the variables.
app: shop
sources:
  table/carts: {key: [buyer, "line:number"], expires: expiresAt}
  table/only-new: {key: ["id:binary"], images: new}
  table/only-old: {key: ["id:binary"], images: old}
  table/only-keys: {key: ["id:binary"], images: keys}
  table/seen: {key: [id]}
functions:
  watch:
    runtime: lambda
    handler: watch.handler
    timeout: 3m
    startTimeout: 2m
    maxInstances: 2
    nodeSelector: {name: $NODE}
    env: {PYTHONPATH: $PYTHON_PACKAGES}
    triggers:
      carts: {table: carts, batch: 100, window: 1s, minBackoff: 100ms}
      new: {table: only-new}
      old: {table: only-old}
      keys: {table: only-keys}
