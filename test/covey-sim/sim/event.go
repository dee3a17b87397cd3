package sim

// eventKind is the type of an event.
type eventKind uint8

const (
	// eventCPU: a node's next job finishes. Ignored if gen is stale.
	eventCPU eventKind = iota
	// eventWake: a call has finished waiting off the CPU. Ignored if its node has failed since.
	eventWake
	// eventDeliver: a call reaches its target node.
	eventDeliver
	// eventReply: a response reaches the entry node.
	eventReply
	// eventRefused: a refusal or connection failure reaches the entry node.
	eventRefused
	// eventArrive: a rejected client retries.
	eventArrive
	// eventSample: a pool samples its instances.
	eventSample
	// eventReady: a start has finished waiting off the CPU.
	eventReady
	// eventFail and eventRecover kill and restart a node.
	eventFail
	eventRecover
	// eventTurn: a start's slot in the start limiter times out.
	eventTurn
	// eventTick: once a second of virtual time.
	eventTick
	// eventReap: nodes stop their expired idle instances.
	eventReap
	// eventAsk: the nodes ask for leases again.
	eventAsk
	// eventImpatient: an event has waited too long for its place. Ignored if it has got one.
	eventImpatient
	// eventTimeout: an event's time is up. Ignored if it has ended.
	eventTimeout
	// eventPolicy belongs to the policy.
	eventPolicy
)

// event is a scheduled event. Simultaneous events run in creation order, which keeps
// runs reproducible.
type event struct {
	at     int64
	serial uint64
	kind   eventKind
	node   int32
	gen    uint32
	call   *call
	pool   *pool
	in     *instance
}

// events is a 4-ary heap, which causes fewer cache misses than a binary one.
type events struct {
	list   []event
	serial uint64
}

func (h *events) before(a, b *event) bool {
	return a.at < b.at || (a.at == b.at && a.serial < b.serial)
}

func (h *events) push(e event) {
	h.serial++
	e.serial = h.serial
	h.list = append(h.list, e)
	i := len(h.list) - 1
	for i > 0 {
		parent := (i - 1) / 4
		if !h.before(&e, &h.list[parent]) {
			break
		}
		h.list[i] = h.list[parent]
		i = parent
	}
	h.list[i] = e
}

func (h *events) pop() event {
	top := h.list[0]
	last := h.list[len(h.list)-1]
	h.list[len(h.list)-1] = event{}
	h.list = h.list[:len(h.list)-1]
	n := len(h.list)
	if n == 0 {
		return top
	}
	i := 0
	for {
		first := 4*i + 1
		if first >= n {
			break
		}
		smallest := first
		for c := first + 1; c < min(first+4, n); c++ {
			if h.before(&h.list[c], &h.list[smallest]) {
				smallest = c
			}
		}
		if !h.before(&h.list[smallest], &last) {
			break
		}
		h.list[i] = h.list[smallest]
		i = smallest
	}
	h.list[i] = last
	return top
}
