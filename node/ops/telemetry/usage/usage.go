// Package usage meters the resources that functions consume on one node. It counts
// finished invocations per function and hour, and syncs the counters to a local journal
// every ten seconds. It commits each completed hour to the cluster with an idempotent
// command. An ephemeral node commits every three minutes instead, and when it stops.
//
// It computes no prices and queries no other nodes. Package node combines the committed
// and uncommitted hours for `covey app usage`.
package usage

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/plugins"
)

// Beyond maxNamed rows, an app's further functions share one. Beyond maxRows, further apps are not
// metered, because an hour must fit in one command.
const maxNamed, maxRows = 10_000, 15_000

// EphemeralPeriod is the period of an ephemeral node's meter. A longer one loses more when the
// node vanishes, and a shorter one adds commands to the log.
const EphemeralPeriod = 3 * time.Minute

// Row is one function's usage in one hour. Its counters are monotonic.
type Row struct {
	App      string `json:"app"`
	Function string `json:"function"`
	// Hour is the start of the hour, or in a [Meter] that of its period, in seconds since 1970.
	Hour        int64  `json:"hour"`
	Invocations uint64 `json:"invocations"`
	Errors      uint64 `json:"errors"`
	BilledMS    uint64 `json:"billed_ms"`
	CPUMS       uint64 `json:"cpu_ms"`
	// MemoryMiBMS is memory limit × billed time, in MiB·ms.
	MemoryMiBMS uint64 `json:"memory_mib_ms"`
	BytesIn     uint64 `json:"bytes_in"`
	BytesOut    uint64 `json:"bytes_out"`
	ColdStarts  uint64 `json:"cold_starts"`
	InitMS      uint64 `json:"init_ms"`
	// NetworkBytesIn and NetworkBytesOut count the payload of outbound connections.
	NetworkBytesIn  uint64 `json:"network_bytes_in"`
	NetworkBytesOut uint64 `json:"network_bytes_out"`
}

// counters is the atomic form of Row. CPU time is in microseconds, so that short calls
// do not round to zero.
type counters struct {
	invocations, errors, billedMS, cpuUS, memoryMiBMS, bytesIn, bytesOut, coldStarts, initMS atomic.Uint64

	networkIn, networkOut atomic.Uint64
}

type key struct {
	app, function string
	hour          int64
}

// Meter accumulates usage. It is safe for concurrent use.
type Meter struct {
	period time.Duration // of a row
	// rows is copy-on-write, so adding to an existing row takes no lock.
	rows atomic.Pointer[map[key]*counters]
	mu   sync.Mutex // held while rows is replaced
}

// NewMeter returns an empty meter, whose rows each cover a period. That must divide an hour.
func NewMeter(period time.Duration) *Meter {
	m := &Meter{period: period}
	m.rows.Store(&map[key]*counters{})
	return m
}

// Add counts one invocation that ended at now. It does not block.
func (m *Meter) Add(s plugins.Usage, now time.Time) {
	c := m.counters(key{s.App, s.Function, now.Truncate(m.period).Unix()})
	billed := uint64(s.Billed.Milliseconds())
	c.invocations.Add(1)
	c.billedMS.Add(billed)
	c.cpuUS.Add(uint64(max(s.CPU, 0).Microseconds()))
	c.memoryMiBMS.Add(uint64(s.MemoryLimit>>20) * billed)
	c.bytesIn.Add(uint64(s.BytesIn))
	c.bytesOut.Add(uint64(s.BytesOut))
	if s.Failed {
		c.errors.Add(1)
	}
	if s.Cold {
		c.coldStarts.Add(1)
		c.initMS.Add(uint64(s.Init.Milliseconds()))
	}
}

// AddCPU counts CPU time that belongs to no single invocation. It does not block.
func (m *Meter) AddCPU(app, function string, used time.Duration, now time.Time) {
	m.counters(key{app, function, now.Truncate(m.period).Unix()}).cpuUS.Add(uint64(used.Microseconds()))
}

// AddNetwork counts bytes on a function's outbound connections. It does not block.
func (m *Meter) AddNetwork(app, function string, sent, received int64, now time.Time) {
	c := m.counters(key{app, function, now.Truncate(m.period).Unix()})
	c.networkOut.Add(uint64(sent))
	c.networkIn.Add(uint64(received))
}

func (m *Meter) counters(k key) *counters {
	if c := (*m.rows.Load())[k]; c != nil {
		return c
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	old := *m.rows.Load()
	if old[k] == nil && len(old) >= maxNamed {
		k.function = state.OtherFunctions
	}
	if c := old[k]; c != nil {
		return c
	} else if len(old) >= maxRows {
		return &counters{}
	}
	next := maps.Clone(old)
	c := &counters{}
	next[k] = c
	m.rows.Store(&next)
	return c
}

// Rows returns the counters of all hours that have not been dropped, in no particular
// order.
func (m *Meter) Rows() []Row {
	rows := *m.rows.Load()
	out := make([]Row, 0, len(rows))
	for k, c := range rows {
		out = append(out, Row{
			App: k.app, Function: k.function, Hour: k.hour,
			Invocations: c.invocations.Load(), Errors: c.errors.Load(),
			BilledMS: c.billedMS.Load(), CPUMS: c.cpuUS.Load() / 1000, MemoryMiBMS: c.memoryMiBMS.Load(),
			BytesIn: c.bytesIn.Load(), BytesOut: c.bytesOut.Load(),
			ColdStarts: c.coldStarts.Load(), InitMS: c.initMS.Load(),
			NetworkBytesIn: c.networkIn.Load(), NetworkBytesOut: c.networkOut.Load(),
		})
	}
	return out
}

// Drop deletes the rows of an hour. A later sample for that hour would start a new row,
// which is why the journal waits before closing an hour.
func (m *Meter) Drop(hour int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := maps.Clone(*m.rows.Load())
	maps.DeleteFunc(next, func(k key, _ *counters) bool { return k.hour == hour })
	m.rows.Store(&next)
}
