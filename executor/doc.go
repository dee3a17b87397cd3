// Package executor runs functions on one node. It keeps a pool of instances for each
// version. A call gets a free slot in an instance, waits in a bounded queue, or is
// refused. The executor starts, supervises and stops the processes through package
// sandbox.
//
// An instance moves through starting → ready ⇄ busy → draining → dead. The package
// guarantees the following:
//
//   - A refused call did not start. Its error wraps plugins.ErrNotStarted, and it is
//     safe to retry.
//   - A timeout is reported only after all of the instance's processes are gone, unless
//     calls can share them. An instance with calls in flight is never evicted.
//   - All resources are bounded: queues by time, bytes and calls, instances by its
//     maximum and the node's memory, concurrent starts by the CPUs, and logs by size.
//   - A warm call locks only its own version's pool. That lock is never held across I/O
//     or a callback.
//
// The executor is unaware of the cluster. Its caller supplies the versions, the
// instance limits and the code. Package scale decides when to add an instance.
//
// In a handover, a stopping instance of a single_version function passes its objects to its siblings. A call's
// lineage is what the calls and events that it causes inherit from it: its depth, its trace and its priority.
package executor
