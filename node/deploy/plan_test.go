package deploy

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

// shop is an app with a real control state and broker, and no functions that run.
type shop struct {
	t *testing.T
	*statetest.Cluster
	broker eventstest.Broker
	// crash makes the node die between a commit and the change of the subscriptions.
	crash bool
	// codeLost means that no node has any code.
	codeLost bool
	// sought has the digests that plans have looked for.
	sought []string
}

func newShop(t *testing.T) *shop {
	keep := func(string) events.Policy { return events.Policy{Retention: time.Hour} }
	return &shop{t: t, Cluster: statetest.New(t), broker: eventstest.New(t, keep)}
}

func (*shop) Env(*state.Version) map[string]string                { return nil }
func (*shop) Executions(state.FunctionKey) (_, _ string, _ error) { return "", "", nil }

func (s *shop) HasCode(cfg *clusterpb.VersionConfig) bool {
	s.sought = append(s.sought, state.CodeDigests(cfg)...)
	return !s.codeLost
}

func (s *shop) Qualifier(string) (string, error) { return "", nil }

func (s *shop) NewDomains(t *clusterpb.Trigger) ([]string, error) {
	return slices.DeleteFunc(slices.Clone(t.GetRoute().GetDomains()), func(name string) bool { return s.View().Domain(name) != nil }), nil
}

func (s *shop) Inspect(prefix string) (*eventspb.InspectResponse, error) {
	return s.broker.Inspect(s.t.Context(), prefix)
}

func (s *shop) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *shop) situation() Situation {
	return Situation{View: s.View(), App: "shop", Now: time.Now(), Facts: s}
}

// commit applies a command to the state, and then to the subscriptions.
func (s *shop) commit(cmd *clusterpb.Command) *clusterpb.Result {
	s.t.Helper()
	before, result := s.View(), s.Do(cmd)
	for _, txn := range trigger.Follow(before, s.View(), "shop") {
		if !s.crash {
			_, err := s.broker.Commit(s.t.Context(), txn)
			s.must(err)
		}
	}
	return result
}

type triggerSpecs = map[string]wire.TriggerSpec

// appFile describes the functions f and g with the given code.
func appFile(f, g int, triggers triggerSpecs) *wire.AppSpec {
	spec := &wire.AppSpec{Functions: map[string]wire.AppFunction{}, Triggers: triggers}
	for name, code := range map[string]int{"f": f, "g": g} {
		artifact := wire.Artifact{OS: "linux", Arch: "amd64", Digest: fmt.Sprintf("sha256:%08d%056d", code, 0), Size: 1}
		spec.Functions[name] = wire.AppFunction{FunctionSpec: wire.FunctionSpec{Runtime: "go", Artifacts: []wire.Artifact{artifact}}}
	}
	return spec
}

// deploy takes the steps of `covey deploy --yes`, and returns what that has confirmed.
func (s *shop) deploy(spec *wire.AppSpec) (risks string) {
	s.t.Helper()
	p, err := PlanRelease(s.situation(), spec)
	s.must(err)
	for _, op := range p.Staged {
		spec.Functions[op.GetName()] = wire.AppFunction{Version: s.Do(&clusterpb.Command{Op: &clusterpb.Command_Deploy{Deploy: op}}).GetVersion()}
	}
	for _, step := range p.Steps {
		risks += step.Risk()
	}
	p, err = PlanRelease(s.situation(), spec)
	s.must(err)
	for _, step := range p.Steps {
		if !strings.Contains(risks, step.Risk()) {
			s.t.Errorf("the first plan did not ask to %s", step.Risk())
		}
	}
	s.release(p)
	return risks
}

func (s *shop) release(p *Plan) {
	s.t.Helper()
	if p.Required {
		s.commit(&clusterpb.Command{Op: &clusterpb.Command_CommitRelease{CommitRelease: p.Commit}})
	}
}

// rollback returns the release that it has restored, or 0 if there is no earlier one.
func (s *shop) rollback(to uint64) uint64 {
	s.t.Helper()
	if to == 0 && (scope{}).previous(s.View().Releases("shop")) == nil {
		return 0
	}
	p, err := PlanRollback(s.situation(), wire.AppRollback{To: to})
	s.must(err)
	s.release(p)
	return p.Restores
}

// update creates a version with more memory, as `covey function update` does.
func (s *shop) update(function string, keepLive bool) uint64 {
	f := s.View().Function("shop", state.FunctionName(function))
	cfg := proto.CloneOf(f.Version(f.Alias(state.Live).Version).Config)
	cfg.MemoryBytes, cfg.MemoryIsDefault, cfg.ByHand = cfg.GetMemoryBytes()+1<<20, false, []string{"memory"}
	return s.commit(&clusterpb.Command{Op: &clusterpb.Command_Deploy{Deploy: &clusterpb.Deploy{App: "shop", Name: function, Config: cfg, KeepLive: keepLive}}}).GetVersion()
}

// point moves live. Version 0 rolls it back.
func (s *shop) point(function string, version, canary uint64) uint64 {
	s.t.Helper()
	to := &clusterpb.Alias{Name: "live", Version: version, Other: canary, OtherWeight: min(float64(canary), 0.1)}
	return s.commit(&clusterpb.Command{Op: &clusterpb.Command_PutAlias{PutAlias: &clusterpb.PutAlias{App: "shop", Function: function, Alias: to, Rollback: version == 0}}}).GetVersion()
}

func (s *shop) pause(name string, paused bool) {
	t := proto.CloneOf(s.View().Trigger("shop", name))
	t.PausedByHand, t.Paused = paused, paused
	s.commit(state.Put(t))
}

func (s *shop) putTrigger(name string, spec wire.TriggerSpec) {
	t, err := trigger.Parse("shop", name, spec.Function, setting.StructOf(&spec))
	s.must(err)
	Inherit(s.View(), s.View().Trigger("shop", name), t, nil)
	ScreenRoute(s.View(), s.View().Trigger("shop", name), t)
	t.ByHand = true
	s.commit(state.Put(t))
}

func (s *shop) deleteTrigger(name string) {
	s.commit(state.Delete(&clusterpb.Trigger{App: "shop", Name: name}))
}

func (s *shop) deleteFunction(name string) {
	s.commit(&clusterpb.Command{Op: &clusterpb.Command_DeleteFunction{DeleteFunction: &clusterpb.DeleteFunction{App: "shop", Name: name}}})
}

func (s *shop) live(function string) *clusterpb.LiveVersion {
	return state.LiveOf(s.View().Function("shop", state.FunctionName(function)))
}

func TestPlanDoesNotRevealWhetherAnotherAppHasABlob(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.deploy(appFile(1, 1, nil))
	guess := "sha256:" + strings.Repeat("a", 64)
	spec := appFile(1, 1, nil)
	spec.Functions["f"].Artifacts[0].Image = &wire.Image{Layers: []wire.Blob{{Digest: guess, Size: 1}}}
	_, _ = PlanRelease(s.situation(), spec) // even a refusal must not depend on the blob
	if slices.Contains(s.sought, guess) {
		t.Error("the plan has looked for a blob that the app does not own")
	}
}

func TestPlanAsksForLostCodeWhateverElseChanges(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.deploy(appFile(1, 1, nil))
	s.codeLost = true
	spec := appFile(1, 1, nil)
	f := spec.Functions["f"]
	f.Env = map[string]string{"MODE": "new"}
	spec.Functions["f"] = f
	p, err := PlanRelease(s.situation(), spec)
	s.must(err)
	if len(p.Steps) != 2 {
		t.Fatalf("the steps are %+v, want one for each function", p.Steps)
	}
	for _, step := range p.Steps {
		if step.Changes[0].Setting != "code" {
			t.Errorf("the changes of %s lack its code: %+v", step.Name, step.Changes)
		}
	}
}

func TestRollbackGoesBack(t *testing.T) {
	t.Parallel()
	bill := triggerSpecs{"bill": {Function: "f", Stream: "sales"}}
	for name, c := range map[string]struct {
		before func(*shop) // after the deploys of versions 1 and 2
		want   string
	}{
		"a deploy":              {func(*shop) {}, "1"},
		"a pause":               {func(s *shop) { s.pause("bill", true) }, "1"},
		"an update":             {func(s *shop) { s.update("f", false) }, "2"},
		"a function's rollback": {func(s *shop) { s.update("g", false); s.point("f", 0, 0) }, "1"},
		"a rollback":            {func(s *shop) { s.update("f", false); s.rollback(0) }, "1"},
		"a named rollback":      {func(s *shop) { s.rollback(0); s.update("f", false); s.rollback(2); s.point("f", 0, 0) }, "1"},
		"another's deletion":    {func(s *shop) { s.deleteFunction("g"); s.rollback(0) }, "1"},
		"a second attempt":      {func(s *shop) { s.rollback(0); s.deploy(appFile(3, 1, bill)) }, "1"},
		"a canary":              {func(s *shop) { s.point("f", 2, s.update("f", true)) }, "2"},
		"a promotion":           {func(s *shop) { s.point("f", 2, s.update("f", true)); s.point("f", 3, 0) }, "2"},
		"a later deploy":        {func(s *shop) { s.point("f", s.update("f", true), 0); s.deploy(appFile(3, 1, bill)) }, "3"},
		"another's update":      {func(s *shop) { s.point("f", 2, s.update("f", true)); s.update("g", false) }, "2 (10% to 3)"},
	} {
		s := newShop(t)
		s.deploy(appFile(1, 1, bill))
		s.deploy(appFile(2, 1, bill))
		c.before(s)
		if s.rollback(0); state.Traffic(s.live("f")) != c.want {
			t.Errorf("after %s, a rollback serves version %s, want %s", name, state.Traffic(s.live("f")), c.want)
		}
	}
}

func TestDeployAsksBeforeItOverwrites(t *testing.T) {
	t.Parallel()
	bill := wire.TriggerSpec{Function: "f", Stream: "sales"}
	for name, c := range map[string]struct {
		before func(*shop, *wire.AppSpec)
		want   string
	}{
		"new code":           {func(*shop, *wire.AppSpec) {}, ""},
		"a pause":            {func(s *shop, _ *wire.AppSpec) { s.pause("bill", true) }, ""},
		"a rename":           {func(_ *shop, next *wire.AppSpec) { next.Triggers = triggerSpecs{"invoice": bill} }, ""},
		"an undone update":   {func(s *shop, _ *wire.AppSpec) { s.update("g", false); s.point("g", 0, 0) }, ""},
		"an unknown project": {func(_ *shop, next *wire.AppSpec) { next.Project = "" }, ""},
		"an update":          {func(s *shop, _ *wire.AppSpec) { s.update("g", false) }, "by hand in function g (memory)"},
		"a canary":           {func(s *shop, _ *wire.AppSpec) { s.point("g", 1, s.update("g", true)) }, "the canary of function g"},
		"a new schedule": {func(s *shop, _ *wire.AppSpec) {
			s.putTrigger("tick", wire.TriggerSpec{Function: "f", Schedule: "0 * * * *"})
		}, "by hand in trigger tick"},
		"an older version": {func(s *shop, _ *wire.AppSpec) { s.update("f", false); s.point("f", 1, 0) }, "the choice of version 1"},
		"a removed pause":  {func(s *shop, next *wire.AppSpec) { s.pause("bill", true); next.Triggers = nil }, "the pause of trigger bill"},
		"a reused name": {func(_ *shop, next *wire.AppSpec) {
			next.Triggers = triggerSpecs{"bill": {Function: "g", Stream: "refunds"}}
		}, "trigger/bill has not processed"},
		"an adopted trigger": {func(s *shop, next *wire.AppSpec) {
			s.putTrigger("bill", bill)
			s.deploy(appFile(1, 1, next.Triggers))
			next.Triggers = triggerSpecs{"invoice": bill}
		}, ""},
		"a deleted trigger": {func(s *shop, _ *wire.AppSpec) { s.deleteTrigger("bill") }, "the deletion of trigger bill"},
		"another project":   {func(_ *shop, next *wire.AppSpec) { next.Project = "acme/blog" }, "another project"},
		"a profile":         {func(_ *shop, next *wire.AppSpec) { next.Profile = "staging" }, "another profile"},
	} {
		s, first, next := newShop(t), appFile(1, 1, triggerSpecs{"bill": bill}), appFile(2, 1, triggerSpecs{"bill": bill})
		first.Project, next.Project = "acme/shop", "acme/shop"
		s.deploy(first)
		c.before(s, next)
		if got := s.deploy(next); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("with %s, a deploy asks to %q, want %q", name, got, c.want)
		}
	}
}

func TestBacklogFollowsTheWorkAndNotTheName(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	bill, mail, other := wire.TriggerSpec{Function: "f", Stream: "sales"}, wire.TriggerSpec{Function: "g", Stream: "sales"}, wire.TriggerSpec{Function: "g", Stream: "clicks"}
	s.deploy(appFile(1, 1, triggerSpecs{"a": bill, "b": mail}))
	for _, triggers := range []triggerSpecs{{"b": bill, "a": mail}, {"c": bill, "d": mail, "a": other}, {"a": bill, "d": mail, "e": other}} {
		if risks := s.deploy(appFile(1, 1, triggers)); risks != "" {
			t.Errorf("%v would %s", triggers, risks)
		}
		for backlog, function := range map[string]string{"a": "f", "b": "g"} {
			if got := s.View().BacklogTrigger("shop", backlog); got.GetFunction() != function || got.GetSource().GetName() != "sales" {
				t.Fatalf("backlog %s belongs to %v", backlog, got)
			}
		}
	}
	if risks := s.deploy(appFile(1, 1, triggerSpecs{"d": bill, "e": other})); !strings.Contains(risks, "trigger/d has not processed") {
		t.Errorf("taking the name of a trigger that ends would only %q", risks)
	}
	// A node that has not seen the renames must neither take a backlog nor abandon one.
	for _, name := range []string{"a", "d"} {
		stale := &clusterpb.Trigger{App: "shop", Name: name, Function: "f", From: statetest.On(state.StreamSource, "sales")}
		if _, _, err := s.View().Simulate(state.Put(stale)); err == nil {
			t.Errorf("trigger %s was stored with the backlog of its name", name)
		}
	}
}

func TestRollbackKeepsTheBacklogOfATriggerWhoseNameItNeeds(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	bill, mail := wire.TriggerSpec{Function: "f", Stream: "sales"}, wire.TriggerSpec{Function: "g", Stream: "clicks"}
	s.deploy(appFile(1, 1, triggerSpecs{"a": bill}))
	s.deploy(appFile(1, 1, triggerSpecs{"b": bill, "a": mail}))
	backlog := state.BacklogOf(s.View().Trigger("shop", "a"))
	s.rollback(0)
	if kept := s.View().BacklogTrigger("shop", backlog); kept.GetFunction() != "g" || !kept.GetPaused() {
		t.Errorf("the newer backlog belongs to %v", kept)
	}
}

func TestRenamedFunctionAndTriggerKeepTheirPosition(t *testing.T) {
	t.Parallel()
	file := func(function, trigger string) *wire.AppSpec {
		spec := appFile(1, 1, triggerSpecs{trigger: {Function: function, Stream: "sales", Start: "all"}, "mail": {Function: "g", Stream: "sales"}})
		code := spec.Functions["f"]
		delete(spec.Functions, "f")
		spec.Functions[function] = code
		return spec
	}
	for name, renames := range map[string][][2]string{"at once": {{"h", "b"}}, "one by one": {{"h", "a"}, {"h", "b"}}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t)
			s.deploy(file("f", "a"))
			first, bound := state.ReleaseNumber(s.View().CurrentRelease("shop")), s.View().Trigger("shop", "a").GetBoundUnixMs()
			continues := func(trigger string) {
				t.Helper()
				got := s.View().BacklogTrigger("shop", "a")
				samePosition := got.GetBoundUnixMs() == bound && got.GetResumeUnixMs() == 0
				if got.GetName() != trigger || !samePosition || len(s.View().Triggers("shop")) != 2 {
					t.Fatalf("%s does not continue the work: %v", trigger, s.View().Triggers("shop"))
				}
			}
			for _, to := range renames {
				risks := s.deploy(file(to[0], to[1]))
				if asked := strings.Contains(risks, "h gets the position and backlog of f"); asked != (len(renames) == 1) {
					t.Errorf("the deploy asked to %q", risks)
				}
				continues(to[1])
			}
			s.rollback(first)
			continues("a")
		})
	}
}

func TestPlanDoesNotPromiseToDeleteTheCallsOfAFunction(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.deploy(appFile(1, 1, nil))
	call := &eventspb.Append{Queue: events.Name(events.KindAsync, "shop", "g"), Message: events.Encode(&eventspb.Message{Id: "r"})}
	_, err := s.broker.Commit(t.Context(), &eventspb.Txn{Appends: []*eventspb.Append{call}})
	s.must(err)
	spec := appFile(1, 1, nil)
	delete(spec.Functions, "g")
	const want = "delete the function that runs the calls in async/g (1 waiting, 0 dead), which stay as dead letters"
	if got := s.deploy(spec); got != want {
		t.Errorf("the plan asks to %s", got)
	}
}
