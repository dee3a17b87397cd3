package deploy

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// TestReleasesAgreeWithTheirModel runs random deploys, updates, canaries, pauses and rollbacks while
// events flow. After a third of the commits the node dies, and the leader repairs the subscriptions.
func TestReleasesAgreeWithTheirModel(t *testing.T) {
	t.Parallel()
	seed := testenv.Seed(t)
	for i := range testenv.Size[uint64](20, 10_000) {
		testenv.FakeTime(t, func(t *testing.T) {
			m := newModel(t, rand.New(rand.NewPCG(seed, i)))
			defer func() {
				if t.Failed() {
					t.Logf("sequence %d:\n%s", i, strings.Join(m.log, ""))
				}
			}()
			m.step(m.deployFile)
			steps := []func(){m.deployFile, m.deployFile, m.rollBackApp, m.rollBackApp, m.changeFunction, m.changeTrigger}
			for range 16 {
				m.step(steps[m.r.IntN(len(steps))])
			}
			m.finish()
		})
	}
}

// job is the work of giving the records of one stream to one function, under changing names.
type job struct {
	stream, function string
	name             string // of its trigger, or "" while it has none
	paused           bool
	ended            uint64 // the release that last removed it
	// It must process the owed events. The missed ones came while it had no trigger.
	owed, missed, processed map[string]bool
}

// snapshot is what a release must bring back.
type snapshot struct {
	traffic    map[string]string // by function
	names      []string          // by job
	rolledBack bool
}

type model struct {
	*shop
	r        *rand.Rand
	log      []string
	jobs     []*job
	traffic  map[string]string
	releases map[uint64]*snapshot
	bad      map[string]bool // FUNCTION:VERSION, if a rollback has withdrawn it
	serial   int
}

func newModel(t *testing.T, r *rand.Rand) *model {
	m := &model{shop: newShop(t), r: r, traffic: map[string]string{}, releases: map[uint64]*snapshot{}, bad: map[string]bool{}}
	for _, work := range [][2]string{{"sales", "f"}, {"sales", "g"}, {"refunds", "f"}} {
		m.jobs = append(m.jobs, &job{stream: work[0], function: work[1], owed: map[string]bool{}, missed: map[string]bool{}, processed: map[string]bool{}})
		m.Source(trigger.SourceWithDefaults(&clusterpb.Source{Kind: "stream", App: "shop", Name: work[0]}))
	}
	return m
}

func (m *model) note(words ...any) { m.log = append(m.log, fmt.Sprintln(words...)) }
func (m *model) last() uint64      { return state.ReleaseNumber(m.View().CurrentRelease("shop")) }

// remembers reports whether the release that removed a job is still kept.
func (m *model) remembers(j *job) bool { return j.ended != 0 && j.ended+state.KeepReleases > m.last() }

func (m *model) step(change func()) {
	m.crash = m.r.IntN(3) == 0
	change()
	time.Sleep(2 * time.Millisecond)
	m.publish()
	time.Sleep(100 * time.Millisecond) // the broker feeds the queues; a repair that meets this is retried
	m.must((&trigger.Syncer{Broker: m.broker, Fresh: m.Consistent}).Sync(m.t.Context()))
	time.Sleep(2 * time.Millisecond)
	m.check()
	if m.r.IntN(2) == 0 {
		m.process()
	}
}

// rename gives a job the trigger of the coming release.
func (m *model) rename(j *job, name string) {
	switch {
	case j.name != "" && name == "": // the user has confirmed the loss of its backlog
		j.ended = m.last() + 1
		clear(j.owed)
		clear(j.missed)
	case j.name == "" && name != "" && m.remembers(j):
		maps.Copy(j.owed, j.missed)
	case j.name == "" && name != "":
		j.paused = false
	}
	j.name = name
}

func (m *model) deployFile() {
	triggers, mustAsk := triggerSpecs{}, []string{}
	for _, j := range m.jobs {
		name, spec := fmt.Sprint(j.stream, "-", j.function, m.r.IntN(2)), wire.TriggerSpec{Function: j.function, Stream: j.stream}
		if forgotten := j.name == "" && j.ended != 0 && !m.remembers(j); !forgotten && m.r.IntN(2) == 0 {
			spec.Start = "all"
		}
		if m.r.IntN(4) > 0 {
			triggers[name] = spec
			m.rename(j, name)
		} else if j.name != "" {
			mustAsk = append(mustAsk, "trigger/"+j.name)
			m.rename(j, "")
		}
	}
	for function := range m.traffic {
		if m.live(function).GetOther() != 0 {
			mustAsk = append(mustAsk, "canary of function "+function)
		}
	}
	m.serial++
	m.note("deploy", slices.Sorted(maps.Keys(triggers)))
	spec := appFile(m.serial, m.serial, triggers)
	risks := m.deploy(spec)
	for _, risk := range mustAsk {
		if !strings.Contains(risks, risk) {
			m.t.Fatalf("the deploy did not ask about %s", risk)
		}
	}
	for function, f := range spec.Functions {
		m.traffic[function] = fmt.Sprint(f.Version)
	}
}

func (m *model) rollBackApp() {
	var named uint64
	history := m.View().Releases("shop")
	if m.r.IntN(3) == 0 {
		named = state.ReleaseNumber(history[m.r.IntN(len(history))])
	}
	to := cmp.Or(named, state.ReleaseNumber(scope{}.previous(history)))
	if m.note("rollback", named, "to", to); to == 0 {
		return
	} else if named == 0 && m.releases[to].rolledBack {
		m.t.Fatalf("release %d has been rolled back", to)
	}
	for i, name := range m.releases[to].names {
		m.rename(m.jobs[i], cmp.Or(name, m.jobs[i].name))
	}
	before, from := m.last(), m.traffic
	m.rollback(named)
	m.traffic = maps.Clone(m.releases[to].traffic)
	for n := to + 1; n < m.last() && m.last() > before; n++ {
		m.releases[n].rolledBack = true
	}
	for function, traffic := range m.traffic {
		if named != 0 { // the user may have asked for them
			clear(m.bad)
		} else if m.bad[function+":"+traffic] {
			m.t.Fatalf("%s:%s was rolled back, and is live again", function, traffic)
		} else if from[function] != fmt.Sprint(m.live(function).GetVersion()) && from[function] != traffic {
			m.bad[function+":"+from[function]] = true
		}
	}
}

func (m *model) changeFunction() {
	function := []string{"f", "g"}[m.r.IntN(2)]
	f, live := m.View().Function("shop", state.FunctionName(function)), m.live(function)
	switch choice := m.r.IntN(3); {
	case choice == 0 && f.Previous(f.Alias(state.Live)) != 0:
		m.bad[function+":"+m.traffic[function]] = true
		if m.traffic[function] = fmt.Sprint(m.point(function, 0, 0)); m.bad[function+":"+m.traffic[function]] {
			m.t.Fatalf("%s:%s was rolled back, and is live again", function, m.traffic[function])
		}
		m.note("rollback", function)
	case live.GetOther() != 0:
		m.traffic[function] = fmt.Sprint(m.point(function, live.GetOther(), 0))
	case choice == 1:
		canary := m.update(function, true)
		m.traffic[function] = fmt.Sprintf("%d (10%% to %d)", m.point(function, live.GetVersion(), canary), canary)
	default:
		m.traffic[function] = fmt.Sprint(m.update(function, false))
	}
}

func (m *model) changeTrigger() {
	j := m.jobs[m.r.IntN(len(m.jobs))]
	switch name, choice := j.name, m.r.IntN(5); {
	case name == "":
		j.name, j.paused = j.stream+"-"+j.function+"0", false
		fallthrough
	case choice == 0:
		m.note("put", j.name)
		m.putTrigger(j.name, wire.TriggerSpec{Function: j.function, Stream: j.stream, Description: "by hand"})
	case choice == 1:
		m.note("delete", name)
		m.rename(j, "")
		m.deleteTrigger(name)
	default:
		j.paused = !j.paused
		m.note("pause", name, j.paused)
		m.pause(name, j.paused)
	}
}

func (m *model) publish() {
	m.serial++
	id, txn := fmt.Sprint(m.serial), new(eventspb.Txn)
	for _, stream := range []string{"sales", "refunds"} {
		txn.Appends = append(txn.Appends, &eventspb.Append{Stream: eventstest.Stored(m.View(), "stream/shop/"+stream), Message: events.Encode(&eventspb.Message{Id: id})})
	}
	_, err := m.broker.Commit(m.t.Context(), txn)
	m.must(err)
	for _, j := range m.jobs {
		if j.name == "" {
			j.missed[id] = true
		} else {
			j.owed[id] = true
		}
	}
}

// process empties the queues of the triggers that are enabled.
func (m *model) process() {
	time.Sleep(100 * time.Millisecond) // the broker feeds them
	for _, j := range m.jobs {
		t := m.View().Trigger("shop", j.name)
		if t == nil || t.GetPaused() {
			continue
		}
		queue := events.TriggerQueue(t)
		page, err := m.broker.Browse(m.t.Context(), &eventspb.BrowseRequest{Queue: queue, Max: 100})
		m.must(err)
		for _, stored := range page.GetMessages() {
			id := stored.GetMessage().GetId()
			if j.processed[id] {
				m.t.Fatalf("%s got event %s again", j.name, id)
			}
			j.processed[id] = true
			delete(j.owed, id)
		}
		if len(j.owed) > 0 {
			m.t.Fatalf("%s has lost the events %v", j.name, j.owed)
		}
		_, err = m.broker.Commit(m.t.Context(), &eventspb.Txn{Purges: []*eventspb.Purge{{Queue: queue}}})
		m.must(err)
	}
}

// check compares the model, the state and the last release.
func (m *model) check() {
	view, now := m.View(), &snapshot{traffic: maps.Clone(m.traffic)}
	last := view.CurrentRelease("shop")
	m.note("  release", m.last(), m.traffic, "crash", m.crash)
	for function, want := range m.traffic {
		if live, released := state.Traffic(m.live(function)), state.Traffic(state.LiveIn(last, function)); live != want || released != want {
			m.t.Fatalf("%s serves %s, and the release has %s, want %s", function, live, released, want)
		}
	}
	if !slices.EqualFunc(last.GetTriggers(), view.Triggers("shop"), state.SameDefinition) {
		m.t.Fatalf("the triggers are %v, and the release has %v", view.Triggers("shop"), last.GetTriggers())
	}
	triggers := 0
	for _, j := range m.jobs {
		if now.names = append(now.names, j.name); j.name == "" {
			continue
		}
		triggers++
		if t := view.Trigger("shop", j.name); t == nil || j.paused != (t.GetPausedByHand() && t.GetPaused()) {
			m.t.Fatalf("trigger %s is %v, want paused %v", j.name, t, j.paused)
		}
	}
	if len(view.Triggers("shop")) != triggers || len(view.Sources("shop", "")) != 2 {
		m.t.Fatalf("the app has %v and %v", view.Triggers("shop"), view.Sources("shop", ""))
	}
	m.releases[m.last()] = cmp.Or(m.releases[m.last()], now)
}

// finish ends all pauses, which must have lost nothing.
func (m *model) finish() {
	for _, t := range m.View().Triggers("shop") {
		m.pause(t.GetName(), false)
	}
	m.process()
}
