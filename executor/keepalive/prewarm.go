package keepalive

import (
	"cmp"
	"slices"
)

// freeShare is the part of a node's memory that prewarming leaves free. A start for a caller then
// needs no eviction, and an evicted instance does not come straight back.
const freeShare = 0.25

// Lack describes a version that has fewer instances on a node than its traffic has needed.
type Lack struct {
	// Want is the number that it should have. Ready and Starting count those that it has.
	Want, Ready, Starting int
	// Memory is the bytes by which the node would admit another.
	Memory int64
	// CallsPerHour is its function's use.
	CallsPerHour uint64
	// Urgent means that its calls are about to arrive.
	Urgent bool
}

// Room is what a node has to spare.
type Room struct {
	// Starts is the number of idle CPUs.
	Starts int
	// Free is what remains of the Memory for instances, in bytes.
	Free, Memory int64
}

// Fits reports whether an instance of that many bytes may be prewarmed.
func (r Room) Fits(bytes int64) bool {
	return bytes <= r.Free && float64(r.Free) >= freeShare*float64(r.Memory)
}

// Prewarm returns the indexes of the versions that should start one instance each. The most calls for each
// instance come first, as in D'Hondt's method, so one large spike cannot take the memory of all others.
func Prewarm(lacks []Lack, room Room) (chosen []int) {
	var order []int
	for i, l := range lacks {
		// The first instance starts alone, because it shows what the others would cost.
		if l.Ready+l.Starting < l.Want && l.Starting < max(l.Ready, 1) {
			order = append(order, i)
		}
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(lacks[b].worth(), lacks[a].worth()) })
	for _, i := range order {
		if len(chosen) < room.Starts && room.Fits(lacks[i].Memory) {
			chosen = append(chosen, i)
			room.Free -= lacks[i].Memory
		}
	}
	return chosen
}

func (l Lack) worth() float64 {
	worth := float64(l.CallsPerHour+1) / float64(l.Ready+l.Starting+1)
	if l.Urgent {
		return worth
	}
	return Demote(worth)
}
