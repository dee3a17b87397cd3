// Package window decides how many of a queue's calls run at once in the whole cluster.
//
// Calls share things that no node can see, such as a pool of connections. Once those are full, further calls
// only take longer, and time out in the end. So a Window grows while calls stay quick, and shrinks while
// they wait for each other. By Little's law, it thus admits more only while more finish. The gradient is
// that of Netflix's concurrency-limits, and the rounds and the rapid start are BBR's.
// base.go has the duration without a crowd, refusal.go the calls that fail, and hang.go those that never end.
// See docs/adr/0122-a-queue-protects-what-its-function-calls.md.
//
// The package is a pure policy: it reads no clock, and starts no goroutine. The broker and the simulator drive it.
package window
