# POST /orders -> api -> queue/orders -> checkout -> topic/sales -> receipt -> bucket/documents
app: shop
defaults: {memory: 128MiB, timeout: 10s}

sources:
  queue/orders: {}
  topic/sales: {}
  stream/ledger: {retention: 720h}
  table/orders: {}
  bucket/documents: {}

functions:
  api:
    folder: api
    permissions:
      - queue/orders: send
      - table/orders: get
    triggers:
      place: {route: POST /orders, auth: public}
      track: {route: "GET /orders/{id}", auth: public}
  checkout:
    folder: office
    handler: checkout.handler
    secrets: [SIGNING_KEY]
    env: {CURRENCY: EUR}
    permissions:
      - table/orders: put
      - topic/sales: send
    triggers:
      orders: {queue: orders}
  report:
    folder: office
    handler: report.handler
    permissions:
      - table/orders: list
      - bucket/documents/reports/: put
    triggers:
      nightly: {schedule: 0 2 * * *, noOverlap: true}
  receipt:
    folder: receipt
    permissions:
      - bucket/documents/receipts/: put
    triggers:
      receipts: {topic: sales}

triggers:
  bookkeeping: {topic: sales, to: stream/ledger}

profiles:
  staging:
    app: shop-staging
    sources: {stream/ledger: {retention: 24h}}
    functions:
      checkout: {env: {CURRENCY: XTS}}
      report: null
