package deploy

import (
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/node/client/wire"
)

func TestPlanWarnsOfAStartBeforeTheRetention(t *testing.T) {
	t.Parallel()
	for start, want := range map[string]bool{"2001-01-01T00:00:00Z": true, "all": false, "now": false} {
		s := newShop(t)
		p, err := PlanRelease(s.situation(), appFile(1, 1, triggerSpecs{"t": {Function: "f", Topic: "sales", Start: start}}))
		s.must(err)
		if strings.Contains(strings.Join(p.Warnings, " "), "may be gone") != want {
			t.Errorf("with the start %s: %q", start, p.Warnings)
		}
	}
}

func TestDurableFunctionOnAnOrderedQueueWarns(t *testing.T) {
	t.Parallel()
	for _, ordered := range []bool{false, true} {
		c := statetest.New(t)
		c.Deploy("shop", "f", &clusterpb.VersionConfig{Runtime: "python", Durable: true})
		c.Source(&clusterpb.Source{Kind: "queue", App: "shop", Name: "q", Ordered: ordered})
		from := &clusterpb.Trigger_Source{Source: &clusterpb.SourceRef{Kind: "queue", Name: "q"}}
		if got := DurableWarnings(c.View(), &clusterpb.Trigger{App: "shop", Function: "f", From: from}); (len(got) == 1) != ordered {
			t.Errorf("with ordered %v: %q", ordered, got)
		}
	}
}

func TestDurableFunctionOnAnyOrderedSourceWarns(t *testing.T) {
	t.Parallel()
	c := statetest.New(t)
	c.Deploy("shop", "f", &clusterpb.VersionConfig{Runtime: "python", Durable: true})
	for kind, ordered := range map[string]bool{"stream": true, "table": true, "bucket": true, "postgres": true, "kafka": true, "topic": false, "bus": false} {
		on := &clusterpb.Trigger{App: "shop", Function: "f", From: &clusterpb.Trigger_Source{Source: &clusterpb.SourceRef{Kind: kind, Name: "s"}}}
		if kind == "kafka" {
			on.From = &clusterpb.Trigger_Kafka{Kafka: &clusterpb.Remote{Connection: "c", Name: "s"}}
		}
		if got := DurableWarnings(c.View(), on); (len(got) == 1) != ordered {
			t.Errorf("on a %s: %q", kind, got)
		}
	}
}

func TestNewFunctionThatRepeatsAScheduleOfItsFolderGetsAWarning(t *testing.T) {
	t.Parallel()
	file := func(name, project, schedule string) *wire.AppSpec {
		spec := functionFile(name, 1)
		spec.Project = project
		spec.Triggers[name+".cron"] = wire.TriggerSpec{Function: name, Schedule: schedule}
		return spec
	}
	const hourly = "0 * * * *"
	for _, c := range []struct {
		name, first, second, schedule string
		paused, warns                 bool
	}{
		{name: "a rename", first: "acme/all:api", second: "acme/all:api", schedule: hourly, warns: true},
		{name: "no Git", schedule: hourly, warns: true},
		{name: "another folder", first: "acme/all:api", second: "acme/all:mail", schedule: hourly},
		{name: "another schedule", schedule: "5 * * * *"},
		{name: "a pause", schedule: hourly, paused: true},
	} {
		s := newShop(t)
		s.deploy(file("old", c.first, hourly))
		s.deploy(functionFile("other", 2))
		s.pause("old.cron", c.paused)
		warns := func() bool {
			p, err := PlanRelease(s.situation(), file("new", c.second, c.schedule))
			s.must(err)
			return strings.Contains(strings.Join(p.Warnings, "\n"), "covey function delete shop/old")
		}
		if warns() != c.warns {
			t.Errorf("%s: a warning is wanted: %t", c.name, c.warns)
		}
		s.deploy(file("new", c.second, c.schedule))
		if warns() {
			t.Errorf("%s: the second deploy has a warning", c.name)
		}
	}
}
