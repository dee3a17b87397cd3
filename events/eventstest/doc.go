// Package eventstest provides an in-process broker for tests, and the conformance suite
// for implementations of package events.
package eventstest
