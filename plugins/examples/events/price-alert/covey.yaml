name: price-alert
runtime: nodejs
permissions:
  - topic/price-drops: send
triggers:
  price-changes: {table: prices, changes: created}
sources:
  topic/price-drops: {}
