// Package budget bounds the memory that a node holds on behalf of its callers. Code
// takes bytes from the budget before it allocates them, and refuses the work if they
// are not available. Nothing waits, so nothing can deadlock.
//
// Shares need no configuration: each may hold as much as it leaves free. One greedy app
// gets half of the budget, two get a third each, and a modest app always finds room.
// Unauthenticated callers divide half of the budget, which covers their connections too.
package budget

import (
	"errors"
	"fmt"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
)

// ErrExhausted means that a share has no room right now. Retry after a short delay.
var ErrExhausted = errors.New("too many bytes are in flight on this node")

// Kind is a class of callers. It is also a metric label.
type Kind string

const (
	// App is an app's authenticated callers and host calls.
	App Kind = "app"
	// Event is the payloads of the events that an app is handling. The share is small,
	// because events can wait in their queue and their handlers' host calls cannot.
	Event Kind = "event"
	// Connector is the messages and sockets of the processes of an app's connections.
	Connector Kind = "connector"
	// Key is the requests that name an existing access key, until their signature is verified.
	Key Kind = "key"
	// Result is the results that an app's instances are still sending. They have their
	// own share so that new requests cannot make finished calls fail.
	Result Kind = "result"
	// Peer is the small calls that another node forwards.
	Peer Kind = "peer"
	// Public is the callers of an app's public routes.
	Public Kind = "public"
	// Client is the requests from one address that are not authenticated yet.
	Client Kind = "client"
)

func (k Kind) anonymous() bool { return k == Public || k == Client }

// Share identifies who is charged.
type Share struct {
	Kind Kind
	Name string
}

// large is the size from which a reservation must leave some of its share to small ones.
const large = 64 << 10

// minConnections is the memory that strangers' connections get even from a tiny budget.
const minConnections = 4 << 20

// Budget is a node's limit on bytes in flight. It is safe for concurrent use. A nil
// Budget has no limit.
type Budget struct {
	limit      int64
	descriptor int64 // see LimitDescriptors
	refused    *prometheus.CounterVec

	mu              sync.Mutex // guards the rest
	used, anonymous int64
	connections     int64           // see TakeConnection; not part of used
	shares          map[Share]int64 // no zero values
}

// New returns a budget of limit bytes.
func New(limit int64) *Budget {
	return &Budget{limit: limit, shares: map[Share]int64{}, refused: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "covey_inflight_refused_total", Help: "Work refused because its share of the in-flight memory was used up.",
	}, []string{"share"})}
}

// LimitDescriptors makes the budget stand for n file descriptors too, so that shares divide
// them as they divide memory. Call it before the budget is used.
func (b *Budget) LimitDescriptors(n int) { b.descriptor = b.limit / int64(max(n, 1)) }

// DescriptorCost returns the least that a request must reserve if it keeps a file or a
// connection to an instance open.
func (b *Budget) DescriptorCost() int64 {
	if b == nil {
		return 0
	}
	return b.descriptor
}

// Register registers the budget's metrics.
func (b *Budget) Register(reg prometheus.Registerer) error {
	return errors.Join(reg.Register(b.refused), reg.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "covey_inflight_bytes", Help: "Memory reserved for requests, responses and host calls.",
	}, func() float64 { return float64(b.Used()) })), reg.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "covey_inflight_limit_bytes", Help: "The value of --inflight-memory.",
	}, func() float64 { return float64(b.limit) })))
}

// Limit returns the size of the budget in bytes, or 0 if it has none.
func (b *Budget) Limit() int64 {
	if b == nil {
		return 0
	}
	return b.limit
}

// Used returns the bytes that are currently reserved.
func (b *Budget) Used() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}

// Reserve takes n bytes from a share. The caller must call release exactly once.
func (b *Budget) Reserve(s Share, n int64) (release func(), err error) {
	if err := b.take(s, n); err != nil {
		return nil, err
	}
	return func() { b.give(s, n) }, nil
}

// TakeConnection reserves n bytes for a connection that has not authenticated, and reports whether
// they fit. Such connections get up to a quarter of the budget, out of the unauthenticated callers' half.
// A sixteenth is always theirs, so closing some of them makes room.
func (b *Budget) TakeConnection(n int64) bool {
	if b == nil {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	allowed := min(b.limit/4, b.limit/2-b.anonymous)
	if b.connections+n > max(allowed, minConnections) {
		return false
	}
	b.connections += n
	return true
}

// GiveConnection returns n bytes that TakeConnection has reserved.
func (b *Budget) GiveConnection(n int64) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.connections -= n
}

func (b *Budget) take(s Share, n int64) error {
	if b == nil || n <= 0 {
		return nil
	}
	b.mu.Lock()
	held := b.shares[s]
	free := b.limit - b.used
	if s.Kind.anonymous() {
		// Requests always leave room for connections, because a caller needs one to show its token.
		connections := min(max(b.connections, b.limit/16), b.limit/4)
		free = min(free, b.limit/2-connections-b.anonymous)
	}
	allowed := (held + free) / 2
	if s.Kind == Event && held > 0 {
		allowed /= 4
	}
	if n >= large {
		allowed -= allowed / 8
	}
	fits := held+n <= allowed
	if fits {
		b.addLocked(s, n)
	}
	b.mu.Unlock()
	if fits {
		return nil
	}
	b.refused.WithLabelValues(string(s.Kind)).Inc()
	return fmt.Errorf("%w: %s share %q holds %d of its %d bytes and needs %d more; retry, or raise --inflight-memory (now %dMiB)",
		ErrExhausted, s.Kind, s.Name, held, allowed, n, b.limit>>20)
}

func (b *Budget) give(s Share, n int64) {
	if b == nil || n <= 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.addLocked(s, -n)
}

func (b *Budget) addLocked(s Share, n int64) {
	b.used += n
	if s.Kind.anonymous() {
		b.anonymous += n
	}
	b.shares[s] += n
	if b.shares[s] == 0 {
		delete(b.shares, s)
	}
}
