// Package window decides how many of a queue's calls run at once in the whole cluster.
//
// Calls share things that no node can see, such as a pool of connections. Once those are full, further calls only take
// longer or are refused, and time out in the end. A Window cannot know why calls are slow, so it experiments:
// it changes its size, measures a round of calls, and compares them with the base, which is how calls fare without a crowd.
// Its yardstick is an ordinary job queue with a plain pool, so it allows PlainPool calls until it has evidence against that.
//
//   - round.go measures the calls at one size, and tally.go compares two measurements.
//   - size.go grows the window while its calls are not much worse than the base, and otherwise shrinks it.
//   - probe.go measures the base anew, and neighbors.go lets the queues that may share a pool do that together.
//   - hang.go lends places while calls hang.
//   - queue.go gives each busy group a window of its own, within that of its queue.
//   - explain.go says why a limit has last changed.
//
// See events/DESIGN.md. The package is a pure policy: it reads no clock, and starts no goroutine.
// The broker, the dispatcher and the simulator drive it.
package window
