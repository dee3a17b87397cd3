name: sensor-totals
runtime: python
permissions:
  - table/sensors: [get, put]
triggers:
  readings: {stream: readings, start: all, batch: 100, window: 1s}
sources:
  stream/readings: {retention: 72h}
  table/sensors: {}
