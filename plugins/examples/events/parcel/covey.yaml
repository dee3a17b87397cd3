name: parcel
runtime: python
permissions:
  - queue/shipping: send
triggers:
  order-parcel: {topic: orders}
sources:
  queue/shipping: {}
