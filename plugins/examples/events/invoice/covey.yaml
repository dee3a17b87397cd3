name: invoice
runtime: python
permissions:
  - bucket/invoices: put
triggers:
  order-invoice: {topic: orders}
sources:
  bucket/invoices: {}
