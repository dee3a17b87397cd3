package executor

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/plugins"
)

// onTwoCPUs runs calls that hang, computing or waiting. Those named "quick" return at once, and those named "slow"
// after ten seconds.
func onTwoCPUs(t *testing.T, computing bool, test func(*testing.T, *rig)) {
	t.Helper()
	onFakes(t, func(cfg *Config, l *fakeLauncher) {
		cfg.CPUs = 2
		l.handler = func(ctx context.Context, f *fakeInstance, call *plugins.Call) (*plugins.Result, error) {
			switch call.RequestID {
			case "quick":
				return echo(ctx, f, call)
			case "slow":
				return slow(10*time.Second)(ctx, f, call)
			}
			f.set(func() { f.computing = computing })
			return hang(ctx, f, call)
		}
	}, func(t *testing.T, r *rig) {
		test(t, r)
		time.Sleep(5 * time.Minute) // the remaining calls time out
	})
}

// offer forwards events for a while, as other nodes do. It returns the results of the admitted ones.
func (r *rig) offer(t *testing.T, spec *Spec, id string, length time.Duration) (admitted []<-chan error) {
	for end := time.Now().Add(length); time.Now().Before(end); {
		req := request(id)
		req.Event = &plugins.Event{Queue: "async/default/hello"}
		result := r.begin(t, spec, req)
		select {
		case err := <-result:
			if !errors.Is(err, ErrBacklogged) {
				t.Fatalf("an event got %v", err)
			}
			time.Sleep(21 * time.Millisecond) // not at the same instant as a sample, whose order would be random
		default:
			admitted = append(admitted, result)
		}
	}
	return admitted
}

// begin makes a call in the background, and returns once it is blocked or done.
func (r *rig) begin(t *testing.T, spec *Spec, req *plugins.Call) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := r.Invoke(t.Context(), spec, req)
		result <- err
	}()
	synctest.Wait()
	return result
}

func nestedRequest(id string) *plugins.Call {
	req := request(id)
	req.Backlog = true
	return req
}

func (r *rig) computeEverywhere() {
	for _, f := range r.l.instances() {
		f.set(func() { f.computing = true })
	}
}

func countCrowded(results []<-chan error) (n int) {
	for _, result := range results {
		if errors.Is(<-result, ErrCrowded) {
			n++
		}
	}
	return n
}

func estimated(call, cpu time.Duration) func(*Spec) {
	return func(s *Spec) { s.Estimate = capacity.Estimate{Call: call, CPU: cpu} }
}

func TestEventsAreAdmittedByTheirEstimate(t *testing.T) {
	for name, c := range map[string]struct {
		estimate    func(*Spec)
		computing   bool
		within      time.Duration
		least, most int
	}{
		"none, and the CPUs are busy": {estimated(0, 0), true, 100 * time.Millisecond, 2, 8},
		"none, and a CPU is idle":     {estimated(0, 0), false, 12 * time.Second, 20, 5000},
		"computes":                    {estimated(time.Second, time.Second), false, 100 * time.Millisecond, 2, 2},
		"waits":                       {estimated(time.Second, time.Millisecond), false, 100 * time.Millisecond, 50, 5000},
	} {
		t.Run(name, func(t *testing.T) {
			onTwoCPUs(t, c.computing, func(t *testing.T, r *rig) {
				if got := len(r.offer(t, testSpec(shared, c.estimate), "hang", c.within)); got < c.least || got > c.most {
					t.Errorf("%d events were admitted, want %d to %d", got, c.least, c.most)
				}
			})
		})
	}
}

func TestPlacesAreGrantedInOrderAndNeverRefused(t *testing.T) {
	for name, limit := range map[string]func(*Spec){
		"by cost":         estimated(10*time.Second, 10*time.Second),
		"by maxInstances": func(s *Spec) { s.Max, s.Concurrency = 1, 2 },
	} {
		t.Run(name, func(t *testing.T) {
			onTwoCPUs(t, true, func(t *testing.T, r *rig) {
				spec := testSpec(shared, limit)
				var places []*Place
				for range 5 {
					places = append(places, r.Reserve(spec))
				}
				granted := func() (n int) {
					synctest.Wait()
					for _, place := range places {
						select {
						case <-place.Ready():
							n++
						default:
							return n
						}
					}
					return n
				}
				if n := granted(); n != 2 || r.Offer(spec).Now != 0 {
					t.Fatalf("%d places are granted, and the offer is %+v", n, r.Offer(spec))
				}
				if admitted := r.offer(t, spec, "slow", time.Millisecond); len(admitted) > 0 {
					t.Error("a forwarded event has taken a reserved place")
				}
				places[0].Release()
				places[0].Release()
				if n := granted(); n != 3 {
					t.Fatalf("%d places are granted after one was released", n)
				}
				var results []<-chan error
				for _, place := range places[1:] {
					<-place.Ready()
					req := request("slow")
					req.Event = &plugins.Event{Queue: "async/default/hello", Place: place}
					results = append(results, r.begin(t, spec, req))
				}
				for _, result := range results {
					if err := <-result; err != nil {
						t.Errorf("an event with a place got %v", err)
					}
				}
			})
		})
	}
}

func TestOnlyABacklogsCallsMakeItsEstimate(t *testing.T) {
	onTwoCPUs(t, false, func(t *testing.T, r *rig) {
		spec := testSpec(shared)
		for range 100 {
			if err := r.call(t.Context(), spec, "quick"); err != nil {
				t.Fatal(err)
			}
		}
		f := r.l.instances()[0]
		f.set(func() { f.cpu += time.Minute }) // what those calls have computed
		time.Sleep(2 * maxSampleInterval)
		p := (*r.pools.Load())[spec.Key]
		p.mu.Lock()
		if got := p.core.Estimate(); got.Call != 0 {
			t.Errorf("a client's calls have made the estimate %+v", got)
		}
		p.mu.Unlock()
		countCrowded(r.offer(t, spec, "slow", time.Millisecond))
		time.Sleep(time.Second)
		p.mu.Lock()
		defer p.mu.Unlock()
		if got := p.core.Estimate().Call.Round(time.Second); got != 10*time.Second {
			t.Errorf("a call is estimated at %v", got)
		}
	})
}

func TestCrowdThatTimesOutIsHalved(t *testing.T) {
	onTwoCPUs(t, false, func(t *testing.T, r *rig) {
		spec := testSpec(shared, estimated(20*time.Second, time.Millisecond))
		first := r.offer(t, spec, "hang", 100*time.Millisecond)
		time.Sleep(time.Second)
		r.computeEverywhere()
		if n := countCrowded(first); n != len(first) {
			t.Errorf("%d of %d timeouts were blamed on the crowd", n, len(first))
		}
		if n := len(r.offer(t, spec, "hang", 5*time.Second)); n != len(first)/2 {
			t.Errorf("%d events were admitted after %d were too many", n, len(first))
		}
	})
}

func TestCrowdThatRunsOutOfMemoryIsSplit(t *testing.T) {
	onTwoCPUs(t, false, func(t *testing.T, r *rig) {
		spec := testSpec(shared, estimated(20*time.Second, time.Millisecond))
		first := r.offer(t, spec, "hang", 100*time.Millisecond)
		time.Sleep(time.Second)
		sharing := r.l.instances()[0].peakConcurrency()
		r.l.instances()[0].exit(sandbox.State{OOM: true})
		if n := countCrowded(first); n != sharing || n < 2 {
			t.Errorf("%d of %d failures were blamed on the crowd", n, sharing)
		}
		r.offer(t, spec, "hang", time.Second)
		for _, f := range r.l.instances()[1:] {
			if n := f.peakConcurrency(); n > sharing/2 {
				t.Errorf("%d events share an instance after %d were too many", n, sharing)
			}
		}
	})
}

func TestEventThatFailsByItselfIsNotCrowded(t *testing.T) {
	for name, meanwhile := range map[string]func(*testing.T, *rig, *Spec){
		"timeout": func(_ *testing.T, r *rig, _ *Spec) { r.computeEverywhere() },
		"memory":  func(_ *testing.T, r *rig, _ *Spec) { r.l.instances()[0].exit(sandbox.State{OOM: true}) },
		"timeout beside its own nested calls": func(t *testing.T, r *rig, spec *Spec) {
			for range 10 {
				r.begin(t, spec, nestedRequest("hang"))
			}
			time.Sleep(time.Second)
			r.computeEverywhere()
		},
	} {
		t.Run(name, func(t *testing.T) {
			onTwoCPUs(t, false, func(t *testing.T, r *rig) {
				spec := testSpec(shared)
				req := request("hang")
				req.Event = &plugins.Event{Queue: "async/default/hello"}
				result := r.begin(t, spec, req)
				meanwhile(t, r, spec)
				if err := <-result; err == nil || errors.Is(err, ErrCrowded) {
					t.Errorf("got %v", err)
				}
			})
		})
	}
}

func TestEventThatRunsOutOfMemoryAloneClearsItsNeighbors(t *testing.T) {
	onTwoCPUs(t, false, func(t *testing.T, r *rig) {
		spec := testSpec(shared, estimated(20*time.Second, time.Millisecond), func(s *Spec) { s.Max = 1 })
		for crowded := 1; crowded > 0; {
			events := r.offer(t, spec, "hang", 100*time.Millisecond)
			time.Sleep(time.Second)
			all := r.l.instances()
			all[len(all)-1].exit(sandbox.State{OOM: true})
			crowded = countCrowded(events)
			time.Sleep(time.Minute)
		}
		r.offer(t, spec, "hang", time.Second)
		all := r.l.instances()
		if n := all[len(all)-1].peakConcurrency(); n < 10 {
			t.Errorf("only %d events share an instance", n)
		}
	})
}

func TestEventsDoNotWaitForTheSlotsOfALimitedVersion(t *testing.T) {
	onTwoCPUs(t, false, func(t *testing.T, r *rig) {
		spec := testSpec(estimated(20*time.Second, time.Millisecond), func(s *Spec) { s.Max, s.Concurrency = 1, 8 })
		if n := len(r.offer(t, spec, "hang", time.Second)); n != 8 {
			t.Errorf("%d events were admitted to 8 slots", n)
		}
	})
}

func TestEventsThatGetNoInstanceGoBack(t *testing.T) {
	onTwoCPUs(t, false, func(t *testing.T, r *rig) {
		r.l.maxInstances = 1
		spec := testSpec(estimated(20*time.Second, time.Millisecond))
		events := r.offer(t, spec, "hang", 100*time.Millisecond)
		time.Sleep(2 * time.Second)
		if room := r.Offer(spec).Now; len(events) != 3 || r.Load(spec.Key).Queued > 0 || room > 0 {
			t.Fatalf("%d events were admitted, the load is %+v, and there is room for %d", len(events), r.Load(spec.Key), room)
		}
	})
}

func TestNewVersionHasRoomForItsFirstEvent(t *testing.T) {
	onTwoCPUs(t, false, func(t *testing.T, r *rig) {
		if room := r.Offer(testSpec()).Now; room != 1 {
			t.Errorf("room for %d events, want 1", room)
		}
	})
}

func TestEventsLeaveSlotsForTheirRecursion(t *testing.T) {
	onTwoCPUs(t, false, func(t *testing.T, r *rig) {
		spec := testSpec(estimated(20*time.Second, time.Millisecond), func(s *Spec) { s.Max, s.Concurrency = 1, 8 })
		first := r.offer(t, spec, "hang", time.Second)
		for range first {
			req := nestedRequest("quick")
			req.Deadline = time.Now().Add(time.Hour)
			r.begin(t, spec, req)
		}
		if n := countCrowded(first); n != 8 {
			t.Errorf("%d of 8 timeouts were blamed on the crowd", n)
		}
		time.Sleep(10 * time.Second)
		second := r.offer(t, spec, "hang", 20*time.Second) // the quick calls are no reason to begin more than two
		if len(second) != 4 {
			t.Errorf("%d events were admitted to 8 slots, and each needs two", len(second))
		}
		if n := countCrowded(second); n != 0 {
			t.Errorf("%d further timeouts were blamed on the crowd", n)
		}
	})
}

func TestClientPassesABacklogThatFillsTheCPUs(t *testing.T) {
	onTwoCPUs(t, true, func(t *testing.T, r *rig) {
		spec := testSpec(shared, estimated(2*time.Second, time.Second))
		r.offer(t, spec, "hang", 2*time.Second)
		began := time.Now()
		if err := r.call(t.Context(), spec, "quick"); err != nil || time.Since(began) > 0 {
			t.Errorf("got %v after %v", err, time.Since(began))
		}
	})
}

func TestNestedCallsOfABacklogWaitBehindClientsAndAreNotShed(t *testing.T) {
	onTwoCPUs(t, false, func(t *testing.T, r *rig) {
		spec := testSpec(func(s *Spec) { s.Max = 1 })
		var wg sync.WaitGroup
		for range 20 {
			req := nestedRequest("slow")
			req.Deadline = time.Now().Add(time.Hour)
			result := r.begin(t, spec, req)
			wg.Go(func() {
				if err := <-result; err != nil {
					t.Errorf("a nested call got %v", err)
				}
			})
		}
		began := time.Now()
		if err := r.call(t.Context(), spec, "quick"); err != nil || time.Since(began) > 11*time.Second {
			t.Errorf("a client got %v after %v", err, time.Since(began))
		}
		wg.Wait()
	})
}
