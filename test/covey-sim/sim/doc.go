// Package sim is a discrete-event simulator for placement and scaling, on more
// clusters and workloads than could be tested.
//
// Covey's policy runs the real code: one [scheduler.Scheduler] per entry node under a
// virtual clock, and package scale on every node. All policies share one node model. Calls
// and starts share the CPUs equally, instance pools have bounded queues as in package
// executor, eviction is greedy-dual-size-frequency under a memory budget, and messages
// have latency. The other policies come from the literature. The central policy is a
// reference, with perfect knowledge, free messages and no cold starts.
//
// A run is a pure function of its Config, so the same seed produces an identical
// report. A Sim is not safe for concurrent use.
package sim
