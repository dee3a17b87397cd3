// Package hostcall serves what functions ask of the platform: calls of other functions,
// events for queues, topics, buses and streams, and the items of tables and buckets. It
// translates between the operations of plugins/frame and the services that the HTTP API
// uses too.
//
// Who asks is the instance at the other end of the connection, not what the message says.
// A function reaches its own app only. What it causes carries on its depth and its trace,
// so that functions that set each other off come to an end.
package hostcall
