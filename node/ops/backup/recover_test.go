package backup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
)

func TestRecoveryPointsToTheSurvivorWithTheNewestWrites(t *testing.T) {
	t.Parallel()
	at := func(name string, control, eventsTerm, events uint64) cluster.Survivor {
		return cluster.Survivor{Member: &state.Member{Name: name}, Groups: map[string]*clusterpb.GroupPosition{
			"control": {LastTerm: 2, LastIndex: control}, "events": {LastTerm: eventsTerm, LastIndex: events},
		}}
	}
	for _, c := range []struct {
		name, want string
		survivors  []cluster.Survivor
	}{
		{"alone", "<nil> []", nil},
		{"equal", "<nil> []", []cluster.Survivor{at("a", 10, 2, 10)}},
		{"more events", "recover on b", []cluster.Survivor{at("a", 10, 2, 11), at("b", 9, 2, 12)}},
		{"newer term", "recover on a", []cluster.Survivor{at("a", 10, 3, 5)}},
		{"more deploys", "recover on a", []cluster.Survivor{at("a", 11, 2, 10)}},
		{"more deploys and fewer events", "<nil> [a]", []cluster.Survivor{at("a", 11, 2, 9)}},
	} {
		log := raftgroup.RecoverReport{Term: 2, Last: 10}
		r := &Recovered{RecoverReport: &cluster.RecoverReport{RecoverReport: log, HasKeys: true}, Events: log}
		err := r.check(c.survivors, false, "")
		if got := fmt.Sprint(err, " ", r.Newer); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}
