// Package window decides how many of a queue's calls run at once in the whole cluster.
//
// Calls share things that no node can see, such as a pool of connections. Once those are full, further calls
// only take longer, and time out in the end. A Window cannot know why calls are slow, so it experiments:
// it changes its size, measures a round of calls, and keeps the larger size only if they are no worse.
//
//   - round.go measures the calls at one size.
//   - size.go grows the window while they stay quick, and shrinks it while that makes them quicker.
//   - probe.go and neighbors.go find how long a call takes without a crowd, although other queues share the pool.
//   - refusal.go runs the same experiment for calls that fail, and hang.go lends places while calls hang.
//
// See events/DESIGN.md. The package is a pure policy: it reads no clock, and starts no goroutine.
// The broker, the dispatcher and the simulator drive it.
package window
