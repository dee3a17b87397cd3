package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/test/covey-bench/driver"
)

const (
	workflowSteps = 10
	// maxRoundBytes bounds the inputs of a round, which every system keeps.
	maxRoundBytes = 256 << 20
)

// queueLoad is a way to use a job queue.
type queueLoad struct {
	name  string
	order driver.Order
	// stored means that all calls are submitted before the workers may run, and before the clock does.
	stored bool
	// timed loads are compared by their median latency, and the others by their calls or steps a second.
	timed bool
}

func queueLoads() map[string]queueLoad {
	workflow := driver.Input{Steps: workflowSteps}
	all := map[string]queueLoad{}
	for _, l := range []queueLoad{
		{name: "trip", order: driver.Order{Kind: driver.Call, Callers: 1, Batch: 1, PauseMS: 5}, timed: true},
		{name: "one", order: driver.Order{Kind: driver.Submit, Callers: 1, Batch: 1}},
		{name: "many", order: driver.Order{Kind: driver.Submit, Callers: 64, Batch: 1}},
		{name: "batch", order: driver.Order{Kind: driver.Submit, Callers: 8, Batch: 100}},
		{name: "drain", order: driver.Order{Kind: driver.Submit, Callers: 8, Batch: 100}, stored: true},
		{name: "flow", order: driver.Order{Kind: driver.Call, Callers: 1, Batch: 1, Input: workflow}, timed: true},
		{name: "flows", order: driver.Order{Kind: driver.Call, Callers: 32, Batch: 1, Input: workflow}},
	} {
		all[l.name] = l
	}
	return all
}

// variant changes the calls of a load.
type variant struct {
	name              string
	bytes, ms, groups int
	log               bool
	// optional variants run only if -only selects them.
	optional bool
}

func variants() []variant {
	return []variant{
		{name: "plain", bytes: 1000},
		{name: "20ms", bytes: 1000, ms: 20},
		{name: "10kb", bytes: 10_000, optional: true},
		{name: "groups", bytes: 1000, groups: 100, optional: true},
		{name: "logs", bytes: 1000, log: true, optional: true},
	}
}

// contest is Covey and one peer, with the loads that they share their processes for.
type contest struct {
	name, language string
	nodes          int
	durable        bool
	// transactional means that each call is submitted in a PostgreSQL transaction.
	transactional bool
	// loads run in every variant but 20ms, which has those in waiting.
	loads, waiting []string
	peer           string
	startPeer      func(context.Context, *queueSystem) error

	variant variant
}

func contests() []contest {
	return []contest{
		{name: "go", language: "go", nodes: 1, loads: []string{"one", "many", "batch", "drain"}, waiting: []string{"many", "drain"}, peer: "River", startPeer: startRiver},
		{name: "tx", language: "go", nodes: 1, transactional: true, loads: []string{"one", "many"}, peer: "River", startPeer: startRiver},
		{name: "nodejs", language: "nodejs", nodes: 1, loads: []string{"trip", "many", "drain"}, waiting: []string{"many", "drain"}, peer: "BullMQ", startPeer: startBullMQ},
		{name: "python", language: "python", nodes: 1, loads: []string{"many"}, waiting: []string{"many"}, peer: "Celery", startPeer: startCelery},
		{name: "three", language: "go", nodes: 3, loads: []string{"trip", "many"}, peer: "JetStream", startPeer: startJetStream},
		{name: "nodejs", language: "nodejs", nodes: 1, durable: true, loads: []string{"flows"}, waiting: []string{"flows"}, peer: "Restate", startPeer: startRestate},
		{name: "python", language: "python", nodes: 1, durable: true, loads: []string{"flow", "flows"}, peer: "Restate", startPeer: startRestate},
	}
}

func (c contest) rowName(load string) string { return c.variant.name + " " + c.name + " " + load }

// peerSteps returns a step for each contest and variant. They run only if -parts or -only names them.
func (b *bench) peerSteps() (steps []step) {
	if b.only.String() == "" && b.parts == "" {
		return nil
	}
	for _, v := range variants() {
		for _, c := range contests() {
			c.variant = v
			if v.ms > 0 {
				c.loads = c.waiting
			}
			c.loads = slices.DeleteFunc(c.loads, func(load string) bool { return !b.wants("peers " + c.rowName(load)) })
			unasked := v.optional && b.only.String() == ""
			if len(c.loads) == 0 || unasked || c.durable && v.groups > 0 { // a call that waits for its result has no group
				continue
			}
			steps = append(steps, step{
				name: "peers " + c.rowName(strings.Join(c.loads, ", ")), nodes: noNodes, selected: true,
				timeout: time.Duration(b.plan.rounds) * b.plan.timeout, run: func(ctx context.Context) error { return b.compete(ctx, c) },
			})
		}
	}
	return steps
}

// queueRound is one measurement of a load on a system.
type queueRound struct {
	value float64 // in calls or steps a second, or in milliseconds
	// cpu holds the microseconds of each role for a call or a step.
	cpu     [roles]float64
	elapsed time.Duration
}

// entrant is one side of a contest.
type entrant struct {
	name     string
	start    func(context.Context, *queueSystem) error
	settings string
	rounds   map[string][]queueRound // by load, one for each pass
}

// compete adds a row for each load. The two systems take turns, with fresh processes and data in every pass.
func (b *bench) compete(ctx context.Context, c contest) error {
	sides := []*entrant{{name: "Covey", start: b.coveyStarter(b.covey)}, {name: c.peer, start: c.startPeer}}
	defer fmt.Print("\nin all:") // the step's time follows
	if b.baseline != "" {
		sides[1] = &entrant{name: "baseline", start: b.coveyStarter(b.baseline)}
	}
	if b.profiles != "" {
		return b.pass(ctx, c, sides[0])
	}
	for range b.plan.rounds {
		for _, e := range sides {
			if err := b.pass(ctx, c, e); err != nil {
				return fmt.Errorf("%s: %w", e.name, err)
			}
		}
	}
	for i, load := range c.loads {
		x := contestRow(c.rowName(load), queueLoads()[load], sides[0], sides[1])
		if i == 0 {
			x.note = fmt.Sprintf("Covey: %s. %s: %s.", sides[0].settings, sides[1].name, sides[1].settings)
		}
		b.report.add(x)
	}
	return nil
}

// pass starts a system, and measures each load once.
func (b *bench) pass(ctx context.Context, c contest, e *entrant) (err error) {
	ctx, cancel := context.WithTimeout(ctx, b.plan.timeout/2) // its share of the step's
	defer cancel()
	s, err := newQueueSystem(b.dir, c)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("%w\n%s", err, s.lastOutput())
		}
		s.stop()
	}()
	if err := e.start(ctx, s); err != nil {
		return fmt.Errorf("start: %w", err)
	}
	e.settings = s.settings
	if e.rounds == nil {
		e.rounds = map[string][]queueRound{}
	}
	for _, name := range c.loads {
		l := queueLoads()[name]
		r, err := b.measureLoad(ctx, s, l)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		e.rounds[name] = append(e.rounds[name], r)
		fmt.Printf("\n  %-9s %-5s %16s, CPU µs %s", e.name, name, l.format(r.value), formatCPU([]queueRound{r}))
	}
	return nil
}

// measureLoad warms a system up with growing rounds. They also show how many requests fill the round that counts.
func (b *bench) measureLoad(ctx context.Context, s *queueSystem, l queueLoad) (queueRound, error) {
	v := s.contest.variant
	l.order.Groups = v.groups
	l.order.Input.MS = v.ms
	l.order.Input.Log = v.log
	l.order.Input.Text = strings.Repeat("x", v.bytes)
	length := 2 * b.plan.each
	if b.profiles != "" {
		length *= 3
	}
	most := maxRoundBytes / v.bytes / l.order.Batch
	l.order.Requests = l.order.Callers
	if _, err := s.round(ctx, l, nil); err != nil { // starts instances and connections, so its time says nothing
		return queueRound{}, err
	}
	for warm := false; ; {
		r, err := s.round(ctx, l, nil)
		if err != nil {
			return r, err
		}
		// A pause can make a small round long. The next one is then too short, and does not count.
		growth := length.Seconds() / r.elapsed.Seconds()
		long := growth <= 2.5 || l.order.Requests == most
		if warm && long {
			return r, nil
		}
		warm = long
		if !warm {
			growth = min(growth/2, 8)
		}
		l.order.Requests = min(max(int(math.Ceil(growth*float64(l.order.Requests))), l.order.Callers), most)
		if warm && b.profiles != "" {
			return b.profileRound(ctx, s, l, length*2/3)
		}
	}
}

// profileRound saves a CPU profile of each node from the start of a round.
func (b *bench) profileRound(ctx context.Context, s *queueSystem, l queueLoad, length time.Duration) (queueRound, error) {
	var profiling errgroup.Group
	r, err := s.round(ctx, l, func() {
		for _, m := range s.cluster.members {
			profiling.Go(func() error { return b.saveProfile(ctx, s.cluster, m, s.contest.rowName(l.name), length) })
		}
	})
	return r, errors.Join(err, profiling.Wait())
}

func (b *bench) saveProfile(ctx context.Context, c *nodes, m *member, row string, length time.Duration) error {
	var profile bytes.Buffer
	if err := c.client.Profile(ctx, m.name, "cpu", length, &profile); err != nil {
		return fmt.Errorf("profile %s: %w", m.name, err)
	}
	path := filepath.Join(b.profiles, strings.ReplaceAll(row, " ", "-")+"-"+m.name+".pprof")
	fmt.Printf("\n  %s", path)
	return errors.Join(os.MkdirAll(b.profiles, 0o755), os.WriteFile(path, profile.Bytes(), 0o644))
}

// round runs a load until every call has a recorded outcome. It calls begin, if that is set, when the clock starts.
func (s *queueSystem) round(ctx context.Context, l queueLoad, begin func()) (r queueRound, err error) {
	if l.stored {
		if err := s.hold(ctx, true); err != nil {
			return r, err
		}
		if _, err := s.ask(l.order); err != nil {
			return r, err
		}
	}
	if begin != nil {
		begin()
	}
	before := s.cpu()
	began := time.Now()
	var took []float64
	if l.stored {
		err = s.hold(ctx, false)
	} else {
		took, err = s.ask(l.order)
	}
	if err == nil && l.order.Kind == driver.Submit {
		err = s.await(ctx)
	}
	r.elapsed = time.Since(began)
	units := float64(l.order.Requests * l.order.Batch * max(l.order.Input.Steps, 1))
	for role, used := range s.cpu() {
		r.cpu[role] = micros(used-before[role]) / units
	}
	r.value = units / r.elapsed.Seconds()
	if l.timed {
		r.value = median(took)
	}
	return r, err
}

// contestRow compares two systems pass by pass. A ratio above 1 means that the first is better.
func contestRow(name string, l queueLoad, ours, theirs *entrant) row {
	a, b := ours.rounds[l.name], theirs.rounds[l.name]
	ratios := make([]float64, len(a))
	for i := range a {
		ratios[i] = a[i].value / b[i].value
		if l.timed {
			ratios[i] = 1 / ratios[i]
		}
	}
	value := func(r queueRound) float64 { return r.value }
	return row{Name: name, Value: medianBy(a, value), Ratio: median(ratios), Cells: []cell{
		{"Covey", l.format(medianBy(a, value))},
		{"peer", theirs.name + " " + l.format(medianBy(b, value))},
		{"ratio", number(median(ratios))},
		{"range", spread([2]float64{slices.Min(ratios), slices.Max(ratios)})},
		{"Covey's CPU µs", formatCPU(a)},
		{"peer's CPU µs", formatCPU(b)},
	}}
}

func (l queueLoad) format(value float64) string {
	if l.timed {
		return number(value) + " ms"
	}
	return number(value) + "/s"
}

// formatCPU returns the medians of the servers, the workers and the client.
func formatCPU(rounds []queueRound) string {
	var parts []string
	for role := range roles {
		parts = append(parts, figure(medianBy(rounds, func(r queueRound) float64 { return r.cpu[role] }), 0))
	}
	return strings.Join(parts, " + ")
}
