// Package trigger defines the kinds of event sources and what their triggers do.
//
// Each kind has one file, which declares its settings, where its events come from
// and how they are encoded. Flags, covey.yaml, validation, the API's types and the
// reference documentation all derive from these declarations; see [Kinds].
//
// At run time, [Bindings] tells the broker and the dispatcher how to treat each queue,
// [Router] matches HTTP requests to routes, [Syncer] maintains subscriptions, and
// [Producer] runs the kinds that create their own events.
package trigger
