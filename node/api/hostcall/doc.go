// Package hostcall serves the calls that functions make to the platform: invoking other
// functions, sending events to queues, topics, buses and streams, accessing tables
// and buckets, and recording durable steps. It maps the operations of plugins/frame to
// the services behind the HTTP API.
//
// The caller is identified by its connection, never by the message, and can reach only
// its own app. Invocations and events inherit the caller's depth and trace, so a loop
// of functions that trigger each other terminates.
package hostcall
