// Package keepalive is the policy for idle instances: how long to keep them, which ones to start ahead
// of their calls, and which one to evict when memory is needed.
//
// The package only makes decisions and has no clock, goroutines or locks.
//
// # Terms
//
//   - A kept instance is an idle one whose memory counts as free.
//   - A prewarmed one starts before any call asks for it.
//   - A spare stands by on a second node.
package keepalive

import "time"

// Clock is the logical clock of the greedy-dual-size-frequency policy (Cherkasova,
// 1998), as applied to functions by Fuerst and Sharma ("FaasCache: Keeping Serverless
// Computing Alive with Greedy-Dual Caching", ASPLOS 2021). It advances to the priority
// of each evicted instance, so that recent use outweighs old popularity. The zero value
// is ready to use.
type Clock float64

// Evicted advances the clock after an instance with the given priority is evicted. The
// clock never moves backward.
func (c *Clock) Evicted(priority float64) { *c = max(*c, Clock(priority)) }

// Priority returns the value of keeping an instance. The lowest is evicted first. used
// is the clock at its last use, cold is the cost of a start (0 if unknown), and memory
// is its size in bytes. frequency counts the calls to this instance rather than to its
// version, because an extra instance is worth only the calls it serves.
func Priority(used Clock, frequency uint64, cold time.Duration, memory int64) float64 {
	mebibytes := float64(max(memory, 1)) / (1 << 20)
	return float64(used) + float64(frequency)*cold.Seconds()*1e3/mebibytes
}
