package keepalive

import (
	"cmp"
	"slices"
	"time"
)

const (
	// slowStart is the shortest start that is worth an idle instance's memory.
	slowStart = 50 * time.Millisecond
	// maxIdleCPU is the part of a CPU above which an idle instance counts as computing. It is
	// ten times what an idle uvicorn uses.
	maxIdleCPU = 0.02
	// keptShare is the part of a node's memory that kept instances may hold.
	keptShare = 0.25
)

// Idle describes the last instance of a live version, whose idle TTL has passed.
type Idle struct {
	// Start is how long the version takes to start.
	Start time.Duration
	// CPU is the part of a CPU that the instance uses. It must be an average over minutes, or a
	// single garbage collection would count as work.
	CPU float64
	// Connections counts its outbound connections. Quiet functions must not fill a database's slots.
	Connections int
	// Memory is its size in bytes.
	Memory int64
	// Priority is the result of [Priority].
	Priority float64
}

// Keep reports for each instance whether it stays, on a node that has the given bytes of memory
// for instances. If they do not all fit in their part of it, the higher priorities stay.
func Keep(instances []Idle, memory int64) []bool {
	var worthy []int
	for i, in := range instances {
		if in.Start >= slowStart && in.CPU <= maxIdleCPU && in.Connections == 0 {
			worthy = append(worthy, i)
		}
	}
	slices.SortStableFunc(worthy, func(a, b int) int { return cmp.Compare(instances[b].Priority, instances[a].Priority) })
	keep := make([]bool, len(instances))
	room := int64(keptShare * float64(memory))
	for _, i := range worthy {
		if instances[i].Memory <= room {
			keep[i] = true
			room -= instances[i].Memory
		}
	}
	return keep
}

// Demote returns the priority of a kept instance. Its memory counts as free, so the result is
// below every [Priority]. Kept instances retain their order.
func Demote(priority float64) float64 { return -1 / (1 + priority) }
