// Package events holds examples of event-driven functions. Each folder is ready for
// `covey deploy`:
//   - invoice, parcel and stock subscribe to the same order topic
//   - sensor-totals consumes a stream
//   - price-alert reacts to table changes
//   - nightly-report runs on a schedule
//   - github-webhook receives a webhook
//   - photo-thumbnail reacts to uploads
package events
