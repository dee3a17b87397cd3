package node_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// TestEventsReachTheFunctionsThatWantThem sends events to a bus, lets a schedule fire,
// and looks for what the functions' destinations got.
func TestEventsReachTheFunctionsThatWantThem(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1)
	cl := c.Client()
	defer cl.Close()
	deploy(t, c, "echo", "echo", wire.FunctionSpec{})
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	defer cancel()
	for kind, name := range map[string]string{"bus": "main", "queue": "done"} {
		if _, err := cl.PutSource(ctx, "default", kind, name, wire.SourceSpec{}, 0); err != nil {
			t.Fatal(err)
		}
	}
	for name, spec := range map[string]wire.TriggerSpec{
		"large": {Bus: "main", Pattern: json.RawMessage(`{"detail":{"total":[{"numeric":[">",100]}]}}`)},
		"every": {Bus: "main"},
	} {
		spec.Function, spec.OnSuccess = "echo", "queue/done"
		if _, err := cl.PutTrigger(ctx, "default", name, spec, 0); err != nil {
			t.Fatal(err)
		}
	}
	// A schedule is sure to fire only if it is created before its time, so a late one is replaced.
	schedules := 0
	for at := (time.Time{}); !time.Now().Before(at); schedules++ {
		at = time.Now().Add(2 * time.Second << schedules).Truncate(time.Second)
		spec := wire.TriggerSpec{
			Schedule: "at(" + at.UTC().Format("2006-01-02T15:04:05") + ")", Input: `{"total":0}`, Function: "echo", OnSuccess: "queue/done",
		}
		if _, err := cl.PutTrigger(ctx, "default", "once", spec, 0); err != nil {
			t.Fatal(err)
		}
	}
	for _, total := range []int{50, 150} {
		event := wire.Publication{Event: wire.Event{ContentType: "application/json", Text: fmt.Sprintf(`{"total":%d}`, total)}}
		if _, err := cl.Publish(ctx, "default", "bus", "main", event); err != nil {
			t.Fatal(err)
		}
	}
	want := []int{0, 50, 150, 150}
	testenv.Poll(t, func() error {
		page, err := cl.Browse(ctx, "default", "queue", "done", client.BrowseQuery{})
		if err != nil {
			return err
		}
		var got []int
		for _, m := range page.Items {
			var record struct {
				ResponsePayload struct{ Total int } `json:"responsePayload"`
			}
			if err := json.Unmarshal(m.Content(), &record); err != nil {
				return err
			}
			got = append(got, record.ResponsePayload.Total)
		}
		slices.Sort(got)
		for late := schedules - 1; late > 0 && len(got) > 1 && got[1] == 0; late-- {
			got = got[1:] // a late schedule has fired too
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("the functions answered for %v, want %v", got, want)
		}
		return nil
	})
}
