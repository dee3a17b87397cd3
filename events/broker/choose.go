package broker

import (
	"cmp"
	"math"
	"time"
)

// A message waits briefly for a node that suits it, and then takes any that may run it. This is delay scheduling
// (Zaharia and others, EuroSys 2010). Each drawback of a node stands for a wait. See events/DESIGN.md.
const (
	// coldWait covers a warm node's round trip between two requests. Without it, a trickle would start instances everywhere.
	coldWait = 100 * time.Millisecond
	// A node that lacks the input waits as long as the input takes at inputRate, which is 100 Mbit/s, up to maxInputWait.
	inputRate, maxInputWait = 12_500_000, 500 * time.Millisecond
	// failedWait applies to the node on which the message has failed, and to one that is ejected.
	failedWait = time.Second
	// never is the wait of a message that only a change of the candidates can place.
	never = time.Duration(math.MaxInt64)
)

// demand says whether a node asks for a queue's messages.
type demand uint8

const (
	// none: the node is busy, or between two requests.
	none demand = iota
	// ahead: it would fetch the message, and begin it later.
	ahead
	// atOnce: it has room to begin the message.
	atOnce
)

// candidate is a node that may run a message.
type candidate struct {
	node   string
	demand demand
	// held counts its leases of the queue. granted is when it last got one, or zero.
	held    int
	granted time.Time
	// warm means that it has an instance of the version, and hasInput that it stores the payload.
	warm, hasInput bool
	// ejected means that the version keeps failing there. It is due for a probe after probeIn.
	ejected bool
	probeIn time.Duration
}

// applicant is a message that needs a node.
type applicant struct {
	// waited is the time since it became due.
	waited time.Duration
	// inputBytes is the size of a payload in the blob store, or 0.
	inputBytes int64
	// failedOn is the node of its last failure, if any.
	failedOn string
	// backlog means that so many messages wait with it that a further instance is worth its start.
	backlog bool
}

// choose returns the index of the candidate that gets the message. If none does, it returns -1, and how long the
// message must wait for one of those that are asking now.
func choose(m applicant, nodes []candidate) (chosen int, wait time.Duration) {
	best := never
	var healthy, idle bool
	for _, c := range nodes {
		best = min(best, m.drawback(c))
		if !c.ejected {
			healthy = healthy || c.demand != none || c.held > 0
			idle = idle || c.demand == atOnce && c.node != m.failedOn
		}
	}
	chosen = -1
	wait = never
	for i, c := range nodes {
		if c.demand == none || c.demand == ahead && idle {
			continue
		}
		left := m.drawback(c) - best - m.waited
		if c.ejected && healthy {
			if m.failedOn != "" { // a message fails at most one probe
				continue
			}
			left = max(left, c.probeIn)
		}
		if left > 0 {
			wait = min(wait, left)
		} else if chosen < 0 || m.prefers(c, nodes[chosen]) {
			chosen = i
		}
	}
	if chosen >= 0 {
		return chosen, 0
	}
	return -1, wait
}

// drawback returns how long the message would rather wait for an ideal node than take c.
func (m applicant) drawback(c candidate) (d time.Duration) {
	if !c.warm && !m.backlog {
		d += coldWait
	}
	if !c.hasInput {
		d += time.Duration(min(float64(m.inputBytes)/inputRate, maxInputWait.Seconds()) * float64(time.Second))
	}
	if c.node == m.failedOn || c.ejected {
		d += failedWait
	}
	return d
}

// prefers reports whether a suits the message better than b. Equal nodes take turns.
func (m applicant) prefers(a, b candidate) bool {
	return cmp.Or(cmp.Compare(m.drawback(a), m.drawback(b)), cmp.Compare(a.held, b.held), a.granted.Compare(b.granted)) < 0
}
