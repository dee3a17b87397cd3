package quota

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/internal/errdefs"
)

func TestDropOfAnAppSparesWhatItsSuccessorHasWritten(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"result/shop/", "async/shop/f"} {
		broker, control := eventstest.New(t, nil), statetest.New(t)
		write := func(id string, count int) {
			txn := new(eventspb.Txn)
			for n := range count {
				txn.Puts = append(txn.Puts, &eventspb.Put{Keyspace: name, Key: fmt.Sprint(id, n)})
			}
			if name == "async/shop/f" {
				txn = &eventspb.Txn{Appends: []*eventspb.Append{{Queue: name, Message: events.Encode(&eventspb.Message{Id: id})}}}
			}
			if _, err := broker.Commit(t.Context(), txn); err != nil {
				t.Fatal(err)
			}
		}
		comeBack := sync.OnceFunc(func() {
			control.Deploy("shop", "f", nil)
			write("new", 1)
		})
		q := &Quotas{cfg: Config{Broker: broker, View: control.View, Fresh: func(context.Context) (*state.View, error) {
			defer comeBack() // right after Drop has seen the app as deleted
			return control.View(), nil
		}}}
		all := func(string) bool { return true }

		write("old", 2*dropBatch+1)
		if err := q.Drop(t.Context(), "shop", all); !errors.Is(err, errdefs.ErrConflict) {
			t.Errorf("the late drop of %s returned %v", name, err)
		}
		item, _ := broker.Get(t.Context(), name, "new0")
		found, _ := broker.Browse(t.Context(), &eventspb.BrowseRequest{Id: "new"})
		if item == nil && len(found.GetMessages()) == 0 {
			t.Errorf("the successor's write to %s is gone", name)
		}

		write("more", 2*dropBatch+1)
		for _, cmd := range control.View().AppDeletions("shop") {
			control.Do(cmd)
		}
		err := q.Drop(t.Context(), "shop", all)
		if left, _ := broker.Sizes(t.Context(), "shop"); err != nil || len(left) > 0 {
			t.Errorf("the next drop has left %v: %v", left, err)
		}
	}
}
