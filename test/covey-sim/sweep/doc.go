// Package sweep runs the simulator across cluster sizes, loads, gossip delays and
// failures. It renders the results for the terminal and for
// docs/internals/scheduling.md. A cell is one workload with one configuration, and all
// policies in a cell get the same calls.
package sweep
