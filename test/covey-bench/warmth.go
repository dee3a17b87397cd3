package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

const (
	// defaultQuiet is how long a function has no call before its spike comes again.
	defaultQuiet = 15 * time.Minute
	// betweenViews is the time between the first views of a page.
	betweenViews = 75 * time.Second
	// siteKiB is the memory that a site needs on average, if its node keeps every instance.
	siteKiB = 800 << 10
	// onGunicorn labels the reference's figures.
	onGunicorn = "Gunicorn"
)

// site is a node of its own for one row and seed. It lives through all occasions.
type site struct {
	*realHandler
	seed    uint64
	cluster *nodes
	// since is the end of its last load or change.
	since time.Time
	// deployTook lasts until the node was calm again.
	deployTook time.Duration
	felt       map[string]felt // by occasion
	err        error           // takes the site out of the run
}

// occasion is a moment at which a site gets its load.
type occasion struct {
	name string
	// The load comes this long after the change, or without one after the last load.
	after  time.Duration
	change func(context.Context, *site) error
}

// handlers returns the step that measures whether real handlers stay warm. It takes about an hour,
// so it runs only if -parts or -only names it.
func (b *bench) handlers() []step {
	if b.only.String() == "" && b.parts == "" {
		return nil
	}
	rows := slices.DeleteFunc(realHandlers(), func(h *realHandler) bool { return !b.wants("handlers " + h.name) })
	return []step{{
		name: "handlers", nodes: noNodes, selected: len(rows) > 0, timeout: time.Duration(b.plan.rounds) * (b.quiet + time.Hour),
		run: func(ctx context.Context) error { return b.measureHandlers(ctx, rows) },
	}}
}

// measureHandlers runs as many seeds side by side as fit in memory, so that they share one quiet time.
func (b *bench) measureHandlers(ctx context.Context, rows []*realHandler) error {
	if len(rows) == 0 {
		return errors.New("-only matches the part, but none of its rows, such as 'handlers 1 boto3'")
	}
	for _, h := range rows {
		if err := h.assemble(ctx, b.dir); err != nil {
			return err
		}
	}
	var sites []*site
	for seed := range uint64(b.plan.rounds) {
		for _, h := range rows {
			sites = append(sites, &site{realHandler: h, seed: seed, felt: map[string]felt{}})
		}
	}
	seedsAtOnce := max(1, int(kibibytes("/proc/meminfo")["MemAvailable:"])/siteKiB/len(rows))
	fmt.Println()
	var occasions []string
	for together := range slices.Chunk(sites, seedsAtOnce*len(rows)) {
		occasions = b.liveThrough(ctx, together)
	}
	for _, h := range rows {
		for _, when := range occasions {
			var seeds []felt
			for _, s := range sites {
				if got, ok := s.felt[when]; ok && s.realHandler == h {
					seeds = append(seeds, got)
				}
			}
			if len(seeds) > 0 {
				b.report.add(h.rowOf(when, seeds))
			}
		}
	}
	var errs []error
	for _, s := range sites {
		if s.err != nil {
			errs = append(errs, fmt.Errorf("row %s, seed %d: %w", s.name, s.seed, s.err))
		}
	}
	return errors.Join(append(errs, ctx.Err())...)
}

// liveThrough takes sites through all occasions, and returns the names of those. Only one site is busy at
// a time, and each one's quiet time passes while the others are measured.
func (b *bench) liveThrough(ctx context.Context, sites []*site) []string {
	defer func() {
		for _, s := range sites {
			s.cluster.stop()
		}
	}()
	minute := min(time.Minute, b.quiet)
	first := occasion{name: "first time"}
	second := occasion{name: "second view", after: min(betweenViews, b.quiet)}
	third := occasion{name: "third view", after: second.after}
	quiet := occasion{name: "after the quiet time", after: b.quiet}
	deployed := occasion{name: "after a deploy", after: minute, change: b.deploySite}
	restarted := occasion{name: "after a restart", after: minute, change: restartSite}

	pages := slices.DeleteFunc(slices.Clone(sites), func(s *site) bool { return s.rate > 0 })
	spikes := slices.DeleteFunc(slices.Clone(sites), func(s *site) bool { return s.rate == 0 })
	open := func(sites []*site) {
		for _, s := range sites {
			s.err = b.openSite(ctx, s)
			s.visit(ctx, first)
		}
	}
	open(pages)
	visitAll(ctx, pages, second)
	visitAll(ctx, pages, third)
	open(spikes)
	sites = slices.Concat(pages, spikes)
	for _, s := range sites {
		if s.err == nil && s.library != "sdk" {
			var got felt
			if got, s.err = s.onGunicorn(ctx, s.cluster, s.seed); s.err == nil {
				s.record(onGunicorn, got)
			}
		}
	}
	visitAll(ctx, sites, quiet)
	visitAll(ctx, sites, deployed)
	visitAll(ctx, sites, restarted)
	return []string{onGunicorn, first.name, second.name, third.name, quiet.name, deployed.name, restarted.name}
}

// openSite starts a site's node, and deploys with default settings, which leaves one instance.
func (b *bench) openSite(ctx context.Context, s *site) (err error) {
	if s.cluster, err = startCluster(ctx, b.covey, b.dir, 1); err != nil {
		return err
	}
	began := time.Now()
	if err := b.deploySite(ctx, s); err != nil {
		return err
	}
	pause(ctx, 3*time.Second)
	s.awaitCalm(ctx, time.Now().Add(time.Minute)) // the node compiles bytecode
	s.deployTook = time.Since(began)
	return nil
}

func (b *bench) deploySite(ctx context.Context, s *site) error {
	if err := s.writeSource(); err != nil {
		return err
	}
	b.cluster = s.cluster
	return b.runCLI(ctx, "deploy", s.dir, "--yes")
}

func restartSite(ctx context.Context, s *site) error {
	node := s.cluster.members[0]
	node.terminate()
	if err := s.cluster.start(ctx, node); err != nil {
		return err
	}
	return s.cluster.settled(ctx)
}

// visitAll gives each site its load on an occasion. While a changed site waits for its load, further
// sites are changed, as long as they should be calm again by then.
func visitAll(ctx context.Context, sites []*site, o occasion) {
	var waiting []*site
	flush := func() {
		for _, s := range waiting {
			s.visit(ctx, o)
		}
		waiting = nil
	}
	for _, s := range sites {
		if s.err != nil {
			continue
		}
		if o.change == nil {
			s.visit(ctx, o)
			continue
		}
		if len(waiting) > 0 && time.Until(waiting[0].since.Add(o.after)) < s.deployTook+2*handlerSpike {
			flush()
		}
		if s.err = o.change(ctx, s); s.err != nil {
			continue
		}
		s.since = time.Now()
		waiting = append(waiting, s)
		pause(ctx, min(handlerSpike, o.after)) // the loads will be as far apart as the changes
		s.awaitCalm(ctx, waiting[0].since.Add(o.after))
	}
	flush()
}

// visit sends the site's load when it is due.
func (s *site) visit(ctx context.Context, o occasion) {
	if s.err != nil {
		return
	}
	pause(ctx, time.Until(s.since.Add(o.after)))
	if ctx.Err() != nil {
		return
	}
	if late := time.Since(s.since) - o.after; o.after > 0 && late > o.after/4 {
		fmt.Printf("  the next load is %v late\n", late.Round(time.Second))
	}
	node := s.cluster.members[0]
	s.record(o.name, s.send(ctx, node.api, node.pid(), s.seed))
	s.since = time.Now()
	if got := s.felt[o.name]; got.p99 > tolerableMS { // its node may still be starting instances
		s.awaitCalm(ctx, time.Now().Add(handlerTimeout))
	}
}

// record also prints the figures, because the table comes only after an hour.
func (s *site) record(when string, got felt) {
	s.felt[when] = got
	fmt.Printf("  handlers %s, seed %d, %s: p50 %s, p99 %s, %d of %d failed, %s\n",
		s.name, s.seed, when, figure(got.p50, 0), figure(got.p99, 0), got.failed, got.calls, mebibytes(got.kib))
}

// awaitCalm waits until the site uses less than a tenth of a CPU, but not beyond the deadline.
func (s *site) awaitCalm(ctx context.Context, deadline time.Time) {
	pid := s.cluster.members[0].pid()
	for before := treeCPU(pid); time.Until(deadline) > time.Second && ctx.Err() == nil; {
		pause(ctx, time.Second)
		after := treeCPU(pid)
		if (after - before).Abs() < 100*time.Millisecond {
			return
		}
		before = after
	}
}
