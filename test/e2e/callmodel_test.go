package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/callmodel"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/testenv"
)

const (
	// An episode starts every episodeInterval, unless maxEpisodes are in progress.
	episodeInterval, maxEpisodes = 250 * time.Millisecond, 32
	// calmEpisodes start before each fault. Only an episode that meets no fault gets the model's strictest rules.
	calmEpisodes = 32
	// longFreeze outlasts the lease of an ordered call.
	longFreeze = 23 * time.Second
)

// TestCallsObeyTheModel kills the leader, and then freezes a node until its leases have expired. Meanwhile deploys move tasks between functions.
func TestCallsObeyTheModel(t *testing.T) {
	t.Parallel()
	runModel(t, func(m *modelRun, r *rand.Rand) {
		m.inject(nodeFault{leader: true, length: time.Second})
		m.inject(nodeFault{leader: r.IntN(2) == 0, freeze: true, length: longFreeze})
	})
}

func TestSoakCallsObeyTheModel(t *testing.T) {
	testenv.Slow(t)
	length, err := time.ParseDuration(cmp.Or(os.Getenv("COVEY_CHAOS_TIME"), "4m"))
	check(t, err)
	runModel(t, func(m *modelRun, r *rand.Rand) {
		for start := time.Now(); time.Since(start) < length; {
			lengths := []time.Duration{100 * time.Millisecond, time.Second, 6 * time.Second, longFreeze}
			m.inject(nodeFault{leader: r.IntN(2) == 0, freeze: r.IntN(2) == 0, length: lengths[r.IntN(len(lengths))]})
		}
	})
}

// modelRun plays episodes on three nodes. An episode is a few calls with groups and keys of their own, so
// that the model can check it alone. Each calls one of modelCallees.
type modelRun struct {
	*cluster
	seed uint64
	http *http.Client
	// handlers is the address at which the handlers give their signs of life.
	handlers string
	// counter orders all that the test observes.
	counter atomic.Int64
	// down is the node that is dead or frozen.
	down atomic.Pointer[node]
	// layouts has the two releases between which the tasks move.
	layouts [2]wire.AppSpec
	// outages belongs to the test's goroutine.
	outages []outage

	mu       sync.Mutex
	episodes []*episode // guarded by mu
}

type nodeFault struct {
	leader, freeze bool
	length         time.Duration
}

// outage lasts from before a fault until the cluster is whole again.
type outage struct {
	node       string
	start, end int64
}

func runModel(t *testing.T, faults func(*modelRun, *rand.Rand)) {
	m := &modelRun{seed: testenv.Seed(t), cluster: newCluster(t, 3), http: &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: maxEpisodes}}}
	defer m.http.CloseIdleConnections()
	stopListening := m.listen()
	defer stopListening()
	check(t, m.client().PutNetworkRules(t.Context(), wire.NetworkRules{Private: []string{m.handlers}}))
	m.deployCallees()
	m.awaitHealthy(3, formTime)

	stopMoving := m.moveTasks()
	defer stopMoving()
	stopPlaying := m.play()
	defer stopPlaying()
	faults(m, rand.New(rand.NewPCG(m.seed, 0)))
	stopPlaying()
	stopMoving()
	stopListening()
	m.judge()
}

// play starts episodes until the returned function is called, which waits for their end.
func (m *modelRun) play() (finish func()) {
	ctx, stop := context.WithCancel(m.t.Context())
	var playing sync.WaitGroup
	places := make(chan struct{}, maxEpisodes)
	playing.Go(func() {
		for tick := time.Tick(episodeInterval); ctx.Err() == nil; <-tick {
			places <- struct{}{}
			m.mu.Lock()
			e := newEpisode(m, len(m.episodes))
			m.episodes = append(m.episodes, e)
			m.mu.Unlock()
			playing.Go(func() {
				e.play()
				<-places
			})
		}
	})
	return func() { stop(); playing.Wait() }
}

func (m *modelRun) started() []*episode {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clip(m.episodes)
}

func (m *modelRun) inject(f nodeFault) {
	calm := len(m.started()) + calmEpisodes
	testenv.Within(m.t, 2*episodeTimeout, "episodes start", func() error {
		if n := len(m.started()); n < calm {
			return fmt.Errorf("%d of %d have", n, calm)
		}
		return nil
	})
	n := m.eventsLeader()
	if !f.leader {
		n = m.others(n)[len(m.outages)%2]
	}
	o := outage{node: m.id(n), start: m.counter.Add(1)}
	begin, end := n.kill, func() { n.start() }
	if f.freeze {
		begin, end = n.pause, n.resume
	}
	begin()
	m.down.Store(n)
	time.Sleep(f.length) // sleeps for as long as the fault lasts
	end()
	m.down.Store(nil)
	m.awaitHealthy(3, formTime)
	o.end = m.counter.Add(1)
	m.outages = append(m.outages, o)
	m.t.Logf("%d-%d %s (%s): leader %v, frozen %v, for %v", o.start, o.end, n.name, o.node, f.leader, f.freeze, f.length)
}

// eventsLeader returns the node that leads the event store.
func (c *cluster) eventsLeader() (leader *node) {
	c.t.Helper()
	testenv.Eventually(c.t, "the events have a leader", func() error {
		for _, n := range c.up() {
			s, err := c.status(n)
			if err == nil && slices.ContainsFunc(s.Groups, func(g wire.GroupStatus) bool { return g.Name == "events" && g.Leader == s.Node }) {
				leader = n
				return nil
			}
		}
		return errors.New("no node names itself")
	})
	return leader
}

// elections counts the leaders so far. A busy machine can cause an election without any fault.
func (m *modelRun) elections() (count int) {
	for _, n := range m.nodes {
		log, _ := os.ReadFile(n.log) // newNode has created it
		count += bytes.Count(log, []byte("became events leader"))
	}
	return count
}

// listen answers the handlers until the returned function is called.
func (m *modelRun) listen() (finish func()) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(m.t, err)
	m.handlers = listener.Addr().String()
	var serving sync.WaitGroup
	serving.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			serving.Go(func() { m.answer(conn) })
		}
	})
	return func() { _ = listener.Close(); serving.Wait() }
}

// answer records a sign of life if the handler acknowledges the answer, and so was running when the counter was read.
func (m *modelRun) answer(conn net.Conn) {
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(episodeTimeout))
	var sign ledger.Sign
	in := json.NewDecoder(conn)
	if in.Decode(&sign) != nil {
		return
	}
	at := m.counter.Add(1)
	number, id := parseCallID(sign.RequestID)
	e := m.started()[number]
	script := sign.Script
	if script == nil {
		script = e.newScript()
	}
	if json.NewEncoder(conn).Encode(script) != nil {
		return
	}
	if in.Decode(new(string)) != nil {
		return
	}
	begin := callmodel.Begin{Call: id, Run: callmodel.Run(script.Run)}
	followed := ""
	if n := sign.After; n != nil {
		followed = n.Group
		begin.Followed = callmodel.Counts{callmodel.Succeeded: int(n.Succeeded), callmodel.Failed: int(n.Failed), callmodel.Cancelled: int(n.Cancelled)}
	}
	if want := e.options[id].After; followed != want {
		m.t.Errorf("%s has learnt of the group %q, want %q", sign.RequestID, followed, want)
	}
	var event callmodel.Event = begin
	switch {
	case sign.Script == nil:
	case !script.Fail:
		event = callmodel.Return{Begin: begin, Outcome: callmodel.Success}
	case script.Final:
		event = callmodel.Return{Begin: begin, Outcome: callmodel.FinalError}
	default:
		event = callmodel.Return{Begin: begin, Outcome: callmodel.Error}
	}
	e.record(callmodel.Record{Start: at, End: at, Events: []callmodel.Event{event}, Note: sign.Node})
	_ = json.NewEncoder(conn).Encode("recorded") // the handler exits without it
}

// judge checks every episode, and that the episodes together have tried every rule.
func (m *modelRun) judge() {
	tried := map[string]int{}
	var broken []error
	mayBeUndecided := 1 + len(m.episodes)/1000
	start := time.Now()
	for _, e := range m.episodes {
		h := e.history()
		err := h.Check()
		if errors.Is(err, callmodel.ErrUndecided) && mayBeUndecided > 0 {
			m.t.Logf("episode %d is not checked: %v", e.number, err)
			mayBeUndecided--
			err = nil
		}
		if err := errors.Join(err, e.unfinished); err != nil {
			broken = append(broken, fmt.Errorf("COVEY_SEED=%d, episode %d: %w", m.seed, e.number, err))
		}
		tried[fmt.Sprint("disturbed ", h.Disturbed)]++
		for _, r := range h.Records {
			for _, event := range r.Events {
				tried[kindOf(event, r.End != callmodel.Unanswered)]++
			}
		}
	}
	for i, err := range broken {
		if i < 3 {
			m.t.Error(err)
		} else {
			first, _, _ := strings.Cut(err.Error(), "\n")
			m.t.Error(first)
		}
	}
	m.t.Logf("%d of %d episodes break the model, after a search of %v; they had %v", len(broken), len(m.episodes), time.Since(start), tried)
	for _, kind := range []string{"disturbed true", "runs", "cancel true", "cancel false", "duplicate", "replaced", "cancelled some", "redriven some", "failed", "succeeded", "unique", "followed some"} {
		if tried[kind] == 0 {
			m.t.Errorf("no episode had %q", kind)
		}
	}
}

func kindOf(event callmodel.Event, answered bool) string {
	if !answered {
		return "unanswered"
	}
	switch e := event.(type) {
	case callmodel.Submit:
		if e.Got != e.Call && e.Dedup == "" {
			return "unique"
		} else if e.Got != e.Call {
			return "duplicate"
		}
	case callmodel.Cancel:
		return fmt.Sprint("cancel ", e.Got)
	case callmodel.Affect:
		if e.Got > 0 && e.Redrive {
			return "redriven some"
		} else if e.Got > 0 {
			return "cancelled some"
		}
	case callmodel.Read:
		if e.ReplacedBy != 0 {
			return "replaced"
		}
		return e.Status.String()
	case callmodel.Begin:
		if e.Followed != (callmodel.Counts{}) {
			return "followed some"
		}
		return "runs"
	}
	return "other"
}
