// Package definition turns triggers and sources as people write them (in the API, the
// command line and covey.yaml) into what the cluster keeps, and back.
//
// It also checks what the replicated state cannot, because the answer may change with
// the release: whether a pattern, a schedule or a route means something, and whether the
// settings fit where the events come from. Whoever makes a trigger calls [Parse] first,
// so that a mistake is told to the person who made it, before anything is changed.
package definition
