package deploy

import (
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state/statetest"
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
