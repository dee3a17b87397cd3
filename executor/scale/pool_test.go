package scale

import (
	"errors"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

var errClosed = errors.New("closed")

// driver reports random events to a pool, and keeps its own account of what the pool has decided.
type driver struct {
	*Pool
	now       time.Time
	waiting   []*Call
	running   []Slot
	instances []*Instance
	ends      map[*Call]int
}

func pick[T any](t *rapid.T, list []T) int {
	if len(list) == 0 {
		t.Skip()
	}
	return rapid.IntRange(0, len(list)-1).Draw(t, "index")
}

func duration(t *rapid.T) time.Duration {
	return rapid.SampledFrom([]time.Duration{0, ms, Interval, MaxLag, period, 20 * time.Second}).Draw(t, "duration")
}

func (d *driver) instance(t *rapid.T, states ...State) *Instance {
	in := d.instances[pick(t, d.instances)]
	if !slices.Contains(states, in.State()) {
		t.Skip()
	}
	return in
}

func (d *driver) start() {
	in := new(Instance)
	d.instances = append(d.instances, in)
	d.Start(in)
}

// end records a call's grant or refusal.
func (d *driver) end(t *rapid.T, decision Decision) {
	c := decision.Call
	d.ends[c]++
	d.waiting = slices.DeleteFunc(d.waiting, func(other *Call) bool { return other == c })
	if decision.Err != nil {
		return
	}
	in := decision.Slot.Instance
	d.running = append(d.running, decision.Slot)
	most := d.limits.Concurrency
	if in == c.Pinned {
		most += d.limits.Queue
	} else if in.Busy() > 1 && d.limits.Payload > 0 && in.payload > d.limits.Payload {
		t.Fatalf("an instance has got %d bytes", in.payload)
	}
	if in.State() != StateReady || in.Busy() > most {
		t.Fatalf("an instance in state %d has got its call number %d", in.State(), in.Busy())
	}
	if c.Class != Client && c.Pinned == nil && d.Counts().Clients > 0 {
		t.Fatal("a backlog's call has passed a client's")
	}
}

// carryOut takes the decisions that are due.
func (d *driver) carryOut(t *rapid.T, mayStart bool) {
	for decision, ok := d.Next(d.now); ok; decision, ok = d.Next(d.now) {
		switch {
		case decision.Call != nil:
			d.end(t, decision)
		case mayStart:
			d.start()
			if most := d.limits.Max; most > 0 && d.Counts().Instances() > most {
				t.Fatalf("%d instances, and the maximum is %d", d.Counts().Instances(), most)
			}
		default:
			d.Decline(NoRoom)
		}
	}
}

func (d *driver) arrive(t *rapid.T) {
	c := &Call{
		Class: Class(rapid.IntRange(0, 2).Draw(t, "class")), Patient: rapid.Bool().Draw(t, "patient"),
		Payload: rapid.SampledFrom([]int64{0, 1 << 10, MaxQueueBytes / 3}).Draw(t, "payload"),
	}
	if len(d.instances) > 0 && rapid.IntRange(0, 9).Draw(t, "pinned") == 0 {
		c.Pinned = d.instances[pick(t, d.instances)]
	}
	d.ends[c] = 0
	if decision, decided := d.Arrive(d.now, c); decided {
		d.end(t, decision)
		return
	}
	d.waiting = append(d.waiting, c)
	d.carryOut(t, rapid.Bool().Draw(t, "may start"))
	if d.queue.len() > d.queueLimit() || d.queue.bytes > MaxQueueBytes {
		t.Fatalf("%d calls with %d bytes wait, and the limit is %d", d.queue.len(), d.queue.bytes, d.queueLimit())
	}
	if most := d.limits.Max * d.limits.Concurrency; most > 0 && d.events.events+d.queue.events > most {
		t.Fatalf("%d events run and %d wait for %d slots", d.events.events, d.queue.events, most)
	}
}

func (d *driver) actions() map[string]func(*rapid.T) {
	return map[string]func(*rapid.T){
		"arrive": d.arrive,
		"burst": func(t *rapid.T) {
			for range 5 {
				d.arrive(t)
			}
		},
		"cancel": func(t *rapid.T) {
			c := d.waiting[pick(t, d.waiting)]
			if d.Cancel(c) {
				d.end(t, Decision{Call: c, Err: errClosed})
			}
		},
		"finish": func(t *rapid.T) {
			i := pick(t, d.running)
			s := d.running[i]
			d.running = slices.Delete(d.running, i, i+1)
			d.Finish(d.now, s, duration(t))
			if s.class == Event {
				d.Crowded(d.now, s, Failure{OutOfMemory: rapid.Bool().Draw(t, "memory"), TimedOut: rapid.Bool().Draw(t, "timeout")})
			}
		},
		"upgrade": func(t *rapid.T) {
			if s := &d.running[pick(t, d.running)]; !s.longLived {
				d.MarkLongLived(d.now, s)
			}
		},
		"ready": func(t *rapid.T) {
			window := rapid.IntRange(1, d.limits.Concurrency).Draw(t, "window")
			d.Ready(d.now, d.instance(t, StateStarting), Startup{Took: duration(t), Concurrency: d.limits.Concurrency, Window: window})
		},
		"start waits": func(t *rapid.T) { d.SetComputing(d.instance(t, StateStarting), false) },
		"retire":      func(t *rapid.T) { d.Retire(d.instance(t, StateStarting, StateReady)) },
		"exit":        func(t *rapid.T) { d.Exit(d.instance(t, StateStarting, StateReady, StateDraining)) },
		"observe": func(t *rapid.T) {
			in := d.instances[pick(t, d.instances)]
			d.Observe(d.now, in, Observation{
				Runnable: rapid.IntRange(0, 3).Draw(t, "runnable"), Read: rapid.IntRange(0, 9).Draw(t, "read"),
				Lag: duration(t), Memory: rapid.Float64Range(0, 1).Draw(t, "memory"),
			})
			d.Read(d.now, in, Usage{Ran: duration(t), Waited: duration(t)})
		},
		"tick": func(t *rapid.T) {
			d.now = d.now.Add(duration(t))
			d.Tick(d.now)
		},
		"no memory": func(*rapid.T) { d.RefuseImpatient(errClosed) },
		"carry out": func(t *rapid.T) {
			d.carryOut(t, rapid.Bool().Draw(t, "may start"))
			if c := d.Counts(); c.Queued != len(d.waiting) || c.Running != len(d.running) {
				t.Fatalf("the pool has %+v, but %d calls wait and %d run", c, len(d.waiting), len(d.running))
			}
			if d.queue.len() > 0 && len(d.running) == 0 && len(d.Pool.instances.open) > 0 {
				t.Fatal("a call waits beside an idle instance")
			}
		},
	}
}

func TestEveryCallEndsOnceWithinTheLimits(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		cpus := rapid.IntRange(1, 4).Draw(t, "CPUs")
		d := &driver{now: time.Unix(1, 0), ends: map[*Call]int{}, Pool: NewPool(Limits{
			CPUs: cpus, Share: float64(cpus), Concurrency: rapid.SampledFrom([]int{1, 2, 64}).Draw(t, "concurrency"),
			Min: rapid.IntRange(0, 2).Draw(t, "min"), Max: rapid.IntRange(0, 4).Draw(t, "max"), Queue: rapid.IntRange(0, 12).Draw(t, "queue"),
			Payload: rapid.SampledFrom([]int64{0, 2 << 10}).Draw(t, "payload"), Evicts: rapid.Bool().Draw(t, "evicts"), Timeout: 30 * time.Second,
		})}
		t.Repeat(d.actions())

		d.RefuseAll(errClosed)
		for _, in := range d.instances {
			d.Exit(in)
		}
		d.carryOut(t, false)
		for _, s := range d.running {
			d.Finish(d.now, s, 0)
		}
		for c, n := range d.ends {
			if n != 1 {
				t.Fatalf("a call of class %d has ended %d times", c.Class, n)
			}
		}
		left := []int{d.queue.events, d.cpu.Busy, d.events.running, d.events.events, d.Pool.instances.longLived, len(d.Pool.instances.open)}
		if d.Counts() != (Counts{}) || d.queue.bytes != 0 || d.queue.fresh != nil || slices.Max(left) != 0 || slices.Min(left) != 0 {
			t.Fatalf("left over: %+v, %d bytes, %v", d.Counts(), d.queue.bytes, left)
		}
	})
}

func TestCallBehindWebSocketsGetsAnotherInstance(t *testing.T) {
	t.Parallel()
	for _, concurrency := range []int{1, 3} {
		p := NewPool(Limits{CPUs: 2, Share: 2, Concurrency: concurrency, Queue: 10})
		now, in := time.Unix(1, 0), new(Instance)
		p.Start(in)
		p.Ready(now, in, Startup{Concurrency: concurrency, Window: concurrency})
		page, _ := p.Arrive(now, &Call{Class: Client})
		p.Finish(now, page.Slot, ms)
		for range concurrency {
			socket, _ := p.Arrive(now, &Call{Class: Client, Pinned: in})
			p.MarkLongLived(now, &socket.Slot)
		}
		p.Arrive(now, &Call{Class: Client})
		if decision, _ := p.Next(now); decision.Start != ForQueue {
			t.Errorf("behind %d WebSockets, nothing starts because of %q", concurrency, p.Reason())
		}
	}
}

func TestAnInstanceWithWorkersForTheWholeLimitStaysAlone(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name         string
		forks, alone bool
		limit        int
	}{
		{"workers for the limit", true, true, 4},
		{"an event loop", false, false, 4},
		{"a limit above its workers", true, false, 100},
		{"no limit", true, false, 0},
	} {
		p := NewPool(Limits{CPUs: 2, Share: 2, Concurrency: 64, Queue: 10, Reserved: c.limit})
		now, in := time.Unix(1, 0), new(Instance)
		p.Start(in)
		p.Ready(now, in, Startup{Concurrency: 64, Window: 1, Forks: c.forks})
		in.Hold(now, 1)
		for range 3 {
			p.Arrive(now, &Call{Class: Client})
		}
		if decision, _ := p.Next(now); (decision.Start == "") != c.alone {
			t.Errorf("%s: the decision is %+v, because of %q", c.name, decision, p.Reason())
		}
	}
}

// Two calls that took 4 MiB each have finished. Ten long ones then run in an instance of 256 MiB.
func TestUnfinishedCallsAreChargedOnlyTheirOwnMemory(t *testing.T) {
	t.Parallel()
	for eachMiB, want := range map[int64]int{1: 48, 4: 48, 16: 12} {
		p := NewPool(Limits{CPUs: 2, Share: 2, Concurrency: 64})
		now := time.Unix(1, 0)
		in := &Instance{shared: true, backlog: instanceBacklog{memory: 256 << 20, proven: 2, unread: true}}
		p.readBacklog(now, in, Reading{finished: 2}, 8<<20)
		for range 10 {
			p.beginBacklog(&Slot{Instance: in, class: Event})
		}
		p.readBacklog(now, in, Reading{}, 10*eachMiB<<20)
		if got := p.company(now, in); got != want {
			t.Errorf("%d calls of %d MiB may share the instance, want %d", got, eachMiB, want)
		}
	}
}

// The only instance that may run is late to show that it has read its first event, so the second goes back to its queue.
func TestEventsComeAgainOnceALateInstanceHasRoom(t *testing.T) {
	t.Parallel()
	p := NewPool(Limits{CPUs: 2, Share: 2, Concurrency: 4, Max: 1, Queue: 10, Timeout: time.Hour})
	now, in := time.Unix(1, 0), new(Instance)
	p.Start(in)
	p.Ready(now, in, Startup{Concurrency: 4, Window: 1})
	p.Arrive(now, &Call{Class: Event})
	p.Arrive(now, &Call{Class: Event})
	p.Next(now)
	var decision Decision
	for lag := Interval; lag < 2*period && decision.Call == nil; lag += Interval {
		now = now.Add(Interval)
		p.Observe(now, in, Observation{Lag: lag, Runnable: 1})
		p.Tick(now)
		decision, _ = p.Next(now)
	}
	if !errors.Is(decision.Err, ErrBacklogged) || p.Offer(now).Now != 0 {
		t.Fatalf("the second event got %+v, and there is room for %d", decision, p.Offer(now).Now)
	}
	for range 2 {
		now = now.Add(Interval)
		p.Observe(now, in, Observation{Read: 1})
	}
	if p.Offer(now).Now == 0 {
		t.Error("there is no room for an event")
	}
}
