name: nightly-report
runtime: python
permissions:
  - bucket/reports/stock/: put
  - table/stock: list
triggers:
  nightly: {schedule: 0 2 * * *, zone: Europe/Berlin, noOverlap: true}
sources:
  bucket/reports: {}
