name: stock
runtime: python
permissions:
  - table/stock: [get, put]
triggers:
  order-stock: {topic: orders}
sources:
  table/stock: {}
