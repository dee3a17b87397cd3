// Package trigger defines the kinds of event sources and what their triggers do.
//
// Each kind has one file, which declares its settings, whether it subscribes to a stream
// and how its events are encoded. Flags, covey.yaml, validation, the API's types and the
// reference documentation all derive from these declarations; see [Kinds].
//
// At run time, [Bindings] tells the broker and the dispatcher how to treat each queue,
// [Router] matches HTTP requests to routes, and [Syncer] maintains subscriptions.
package trigger
