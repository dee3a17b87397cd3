package workload

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"
)

// Kind says how an instance runs calls.
type Kind int

// The kinds of instances.
const (
	// Goroutines run any number of calls on all CPUs.
	Goroutines Kind = iota
	// OneCall is a handler that does not share its process.
	OneCall
	// Workers are processes of one instance that each run one call.
	Workers
	// EventLoop computes for one call at a time, while any number wait.
	EventLoop
	// SyncServer is a web server that reads a request only when one of its SyncWorkers is free.
	SyncServer
)

// SyncWorkers is how many requests a SyncServer runs at once.
const SyncWorkers = 2

func (k Kind) String() string {
	return [...]string{"goroutines", "one call", "workers", "event loop", "sync server"}[k]
}

// Concurrency returns the setting that the kind has by default, or from its template.
func (k Kind) Concurrency() int { return [...]int{1000, 1, 64, 1000, 4000}[k] }

// Load is the shape of a row's traffic.
type Load int

// The loads. All find the function cold.
const (
	// Spike has the full rate from the first moment.
	Spike Load = iota
	// Ramp rises evenly from nothing to the full rate.
	Ramp
	// Backlog brings BacklogOf seconds of events at once. They are good if they finish in three times
	// that time, after one start.
	Backlog
	// Overload is a spike whose rate the CPUs cannot serve.
	Overload
	// Deploy is a spike with a new version after a third of the time.
	Deploy
	// Neighbour is a spike while another app wants every CPU.
	Neighbour
)

func (l Load) String() string {
	return [...]string{"spike", "ramp", "backlog", "overload", "deploy", "neighbour"}[l]
}

const (
	// BacklogOf is how long the calls of a Backlog have piled up.
	BacklogOf = 5 * time.Second
	// HeavyEvery is how rare heavy calls are.
	HeavyEvery = 200
)

// Row is a workload for the scaling policy: one function under one load.
type Row struct {
	Name string
	Kind Kind
	// A start computes for StartCPU and then waits for StartWait.
	StartCPU, StartWait time.Duration
	// A call computes for CPU, or for Heavy if that is set and the call is one in HeavyEvery. It then
	// waits for Wait, and holds Memory bytes throughout. CPU and Wait vary evenly by up to half.
	CPU, Heavy, Wait time.Duration
	Memory           int64
	Load             Load
	// Rate is in calls a second.
	Rate float64
	// Length is how long the load lasts.
	Length time.Duration
	// Nodes and CPUs describe the cluster. The benchmark leaves out rows that its machine cannot run.
	Nodes, CPUs int
	// Instances is the most that the policy may start, because each has its own connections.
	Instances int
}

// Table returns the workloads that the scaling policy must serve. The simulator and the benchmark both run it.
func Table() []Row {
	const us, ms, s = time.Microsecond, time.Millisecond, time.Second
	rows := []Row{
		{Name: "web app", Kind: EventLoop, StartCPU: 250 * ms, CPU: 300 * us, Wait: 100 * ms, Rate: 1000, Instances: 1},
		{Name: "web app, long wait", Kind: EventLoop, StartCPU: 250 * ms, CPU: 300 * us, Wait: 2 * s, Rate: 1000, Instances: 3},
		{Name: "web app, slow start", Kind: EventLoop, StartCPU: 900 * ms, CPU: 600 * us, Wait: 100 * ms, Rate: 1000, Instances: 2},
		{Name: "web app, busy", Kind: EventLoop, StartCPU: 250 * ms, CPU: 1800 * us, Wait: 20 * ms, Rate: 900, Instances: 2},
		{Name: "web app, deploy", Kind: EventLoop, StartCPU: 250 * ms, CPU: ms, Wait: 50 * ms, Load: Deploy, Rate: 400, Instances: 2},
		{Name: "web app, neighbour", Kind: EventLoop, StartCPU: 250 * ms, CPU: ms, Wait: 500 * ms, Load: Neighbour, Rate: 300, Instances: 2},
		{Name: "web app, three nodes", Kind: EventLoop, StartCPU: 250 * ms, CPU: 4 * ms, Wait: 100 * ms, Rate: 1000, Nodes: 3, Instances: 9},
		{Name: "web app, 8 CPUs", Kind: EventLoop, StartCPU: 250 * ms, CPU: 1500 * us, Wait: 20 * ms, Rate: 3000, CPUs: 8, Instances: 10},
		{Name: "rendering", Kind: EventLoop, StartCPU: 250 * ms, CPU: 10 * ms, Load: Ramp, Rate: 150, Instances: 2},
		{Name: "rendering, overload", Kind: EventLoop, StartCPU: 250 * ms, CPU: 10 * ms, Wait: 400 * ms, Load: Overload, Rate: 400, Instances: 4},
		{Name: "rendering, long wait", Kind: EventLoop, StartCPU: 40 * ms, CPU: 70 * ms, Wait: 1600 * ms, Load: Overload, Rate: 60, Instances: 2},
		{Name: "rendering, long calls", Kind: EventLoop, StartCPU: 250 * ms, CPU: 900 * ms, Load: Overload, Rate: 280, Length: time.Minute, Nodes: 2, CPUs: 64, Instances: 200},
		{Name: "rendering, waiting start", Kind: EventLoop, StartCPU: 5 * ms, StartWait: 1800 * ms, CPU: 640 * ms, Wait: s, Load: Overload, Rate: 200, CPUs: 64, Instances: 200},
		{Name: "rendering, 32 CPUs", Kind: EventLoop, StartCPU: s, CPU: 20 * ms, Wait: 50 * ms, Rate: 500, CPUs: 32, Instances: 40},
		{Name: "rendering, 64 CPUs", Kind: EventLoop, StartCPU: 250 * ms, CPU: 40 * ms, Rate: 1200, CPUs: 64, Instances: 70},
		{Name: "rare report", Kind: EventLoop, StartCPU: 100 * ms, CPU: ms, Heavy: 3 * s, Wait: 2 * s, Rate: 50, Instances: 3},
		{Name: "API", Kind: Goroutines, StartCPU: 5 * ms, CPU: 20 * us, Wait: 100 * ms, Rate: 5000, Instances: 2},
		{Name: "API, overload", Kind: Goroutines, StartCPU: 5 * ms, CPU: 5 * ms, Wait: 300 * ms, Load: Overload, Rate: 800, Instances: 2},
		{Name: "API, overload, long wait", Kind: Goroutines, StartCPU: 5 * ms, CPU: 25 * ms, Wait: 1500 * ms, Load: Overload, Rate: 160, Instances: 2},
		{Name: "thumbnails, backlog", Kind: Goroutines, StartCPU: 5 * ms, CPU: 100 * ms, Memory: 40 << 20, Load: Backlog, Rate: 20, Instances: 2},
		{Name: "thumbnails, 16 CPUs", Kind: Goroutines, StartCPU: 5 * ms, CPU: 100 * ms, Memory: 40 << 20, Rate: 120, CPUs: 16, Instances: 8},
		{Name: "downloads", Kind: Goroutines, StartCPU: 5 * ms, CPU: ms, Wait: 500 * ms, Memory: 43 << 20, Rate: 50, Instances: 12},
		{Name: "encoding, overload", Kind: Goroutines, StartCPU: 5 * ms, CPU: 300 * ms, Load: Overload, Rate: 14, Instances: 2},
		{Name: "encoding, long wait", Kind: Goroutines, StartCPU: 5 * ms, CPU: 280 * ms, Wait: s, Load: Overload, Rate: 29, CPUs: 4, Instances: 2},
		{Name: "JVM", Kind: Goroutines, StartCPU: 10 * s, CPU: 2 * ms, Wait: 50 * ms, Rate: 300, Instances: 3},
		{Name: "JVM, five nodes", Kind: Goroutines, StartCPU: 8 * s, CPU: 30 * ms, Rate: 250, Nodes: 5, Instances: 10},
		{Name: "Lambda handler", Kind: OneCall, StartCPU: 60 * ms, CPU: 300 * us, Wait: 100 * ms, Rate: 200, Instances: 50},
		{Name: "Lambda handler, busy", Kind: OneCall, StartCPU: 60 * ms, CPU: ms, Wait: 100 * ms, Rate: 1000, Instances: 200},
		{Name: "Lambda handler, quick", Kind: OneCall, StartCPU: 500 * ms, CPU: 100 * us, Wait: ms, Load: Ramp, Rate: 1000, Instances: 4},
		{Name: "Lambda handler, waiting start", Kind: OneCall, StartCPU: 20 * ms, StartWait: 10 * s, CPU: ms, Wait: s, Rate: 20, Instances: 100},
		{Name: "Lambda handler, waiting start, quick", Kind: OneCall, StartCPU: 5 * ms, StartWait: 2 * s, CPU: 3 * ms, Rate: 170, Instances: 32},
		{Name: "Lambda handler, waiting start, overload", Kind: OneCall, StartCPU: 5 * ms, StartWait: 2 * s, CPU: 200 * ms, Load: Overload, Rate: 20, Instances: 32},
		{Name: "Lambda handler, waiting start, long wait", Kind: OneCall, StartCPU: 5 * ms, StartWait: 3 * s, CPU: 4 * ms, Wait: 1700 * ms, Rate: 60, Instances: 300},
		{Name: "Lambda handler, overload", Kind: OneCall, StartCPU: 300 * ms, CPU: 50 * ms, Load: Overload, Rate: 80, Instances: 4},
		{Name: "Lambda handler, neighbour", Kind: OneCall, StartCPU: 60 * ms, CPU: 400 * ms, Load: Neighbour, Rate: 5, Instances: 2},
		{Name: "Lambda handler, backlog", Kind: OneCall, StartCPU: 300 * ms, CPU: 200 * us, Wait: 15 * ms, Load: Backlog, Rate: 1500, Instances: 40},
		{Name: "Python", Kind: Workers, StartCPU: 20 * ms, CPU: 200 * us, Wait: 100 * ms, Rate: 1000, Instances: 6},
		{Name: "Python, overload", Kind: Workers, StartCPU: 300 * ms, CPU: 50 * ms, Wait: 50 * ms, Load: Overload, Rate: 80, Instances: 2},
		{Name: "gunicorn", Kind: SyncServer, StartCPU: 300 * ms, CPU: ms, Wait: 100 * ms, Rate: 100, Instances: 16},
		{Name: "gunicorn, three nodes", Kind: SyncServer, StartCPU: 50 * ms, CPU: 100 * us, Wait: 400 * ms, Rate: 500, Nodes: 3, Instances: 220},
		{Name: "gunicorn, rare report", Kind: SyncServer, StartCPU: 5 * ms, StartWait: 300 * ms, CPU: ms, Heavy: s, Wait: 60 * ms, Rate: 150, Instances: 40},
		{Name: "gunicorn, overload", Kind: SyncServer, StartCPU: 5 * ms, StartWait: 250 * ms, CPU: 160 * ms, Wait: 40 * ms, Load: Overload, Rate: 300, Nodes: 3, CPUs: 8, Instances: 48},
		{Name: "gunicorn, long wait", Kind: SyncServer, StartCPU: 100 * ms, StartWait: s, CPU: ms, Wait: 2 * s, Load: Ramp, Rate: 10, Instances: 20},
	}
	for i := range rows {
		rows[i].Nodes = max(rows[i].Nodes, 1)
		rows[i].CPUs = max(rows[i].CPUs, 2)
		rows[i].Length = max(rows[i].Length, 30*s)
	}
	return rows
}

// RandomRow returns a row from the space that Table samples, on 1 to 10 nodes with 1 to 64 CPUs.
func RandomRow(seed uint64) Row {
	// These keep a run short, and its instances within a node's memory.
	const maxRate, maxCallsPerCPU = 1000, 50
	r := rand.New(rand.NewPCG(seed, 1))
	between := func(low, high time.Duration) time.Duration {
		return time.Duration(float64(low) * math.Pow(float64(high)/float64(low), r.Float64()))
	}
	row := Row{Name: fmt.Sprint("seed ", seed), Length: time.Minute, Kind: Kind(r.IntN(5)), Load: Load(r.IntN(6)), Nodes: 1 + r.IntN(10), CPUs: 1 << r.IntN(7)}
	row.StartCPU = between(5*time.Millisecond, 10*time.Second)
	if r.IntN(2) == 0 {
		row.StartWait = row.StartCPU
		row.StartCPU = 5 * time.Millisecond
	}
	row.CPU, row.Wait = between(time.Millisecond, 300*time.Millisecond), between(10*time.Millisecond, 2*time.Second)
	switch r.IntN(4) {
	case 0:
		row.CPU = between(50*time.Microsecond, time.Millisecond)
	case 1:
		row.Wait = 0
	case 2:
		row.Heavy = between(300*time.Millisecond, 3*time.Second)
	}
	cpus := float64(row.Nodes * row.CPUs)
	utilization := 0.1 + 0.7*r.Float64()
	if row.Load == Neighbour {
		utilization /= 2
	}
	most := min(maxRate, maxCallsPerCPU*cpus/(row.CPU+row.Wait).Seconds())
	if row.Load == Overload {
		utilization = 2
		row.CPU = max(row.CPU, time.Duration(utilization*cpus/most*float64(time.Second)))
	}
	row.Rate = min(utilization*cpus/(row.CPU+row.Heavy/HeavyEvery).Seconds(), most)
	return row
}

// Workload returns the row's calls, which arrive at random (Poisson) and are the same every time.
func (row Row) Workload() Workload {
	f := Function{
		Name: row.Name, Kind: row.Kind, Concurrency: row.Kind.Concurrency(), Mean: row.CPU, Cold: row.StartCPU, ColdWait: row.StartWait,
		Memory: 16 << 20, Limit: 256 << 20, CallMemory: row.Memory,
	}
	w := Workload{Name: row.Name, Functions: []Function{f, f}, Length: row.Length, Slack: 900 * time.Millisecond, Calls: row.calls}
	switch row.Load {
	case Backlog:
		w.Events = true
		w.Timeout = 30 * time.Second
		w.Slack = 3*BacklogOf + row.StartCPU + row.StartWait
	case Deploy:
		w.Deploy = row.Length / 3
	case Neighbour:
		w.Neighbours = 1
	case Spike, Ramp, Overload:
	}
	return w
}

func (row Row) calls(yield func(Call) bool) {
	r := rand.New(rand.NewPCG(1, 2))
	gap := func() time.Duration { return time.Duration(r.ExpFloat64() / row.Rate * float64(time.Second)) }
	around := func(d time.Duration) time.Duration { return time.Duration(float64(d) * (0.5 + r.Float64())) }
	for n, at := 1, gap(); at < row.Length; n, at = n+1, at+gap() {
		c := Call{At: at, Run: around(row.CPU), Wait: around(row.Wait)}
		if n%HeavyEvery == 0 {
			c.Run = max(row.CPU, row.Heavy)
		}
		switch {
		case row.Load == Ramp && r.Float64() > float64(at)/float64(row.Length):
			continue
		case row.Load == Backlog && at > BacklogOf:
			return
		case row.Load == Backlog:
			c.At = 0
		}
		if !yield(c) {
			return
		}
	}
}
