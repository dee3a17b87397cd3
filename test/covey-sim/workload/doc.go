// Package workload generates calls for the simulator. Some generators mimic published
// traces and others are adversarial, with modulated arrivals or heavy tails.
//
// A workload is a set of functions and a sequence of calls. The sequence is identical
// on every iteration, so policies are compared on common random numbers. It depends
// only on the configuration and seed, and not on the simulated cluster's behavior
// (open-loop arrivals).
//
// A workload may be iterated concurrently. The package does not import the scheduler.
package workload
