package lost

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

func TestEverythingThatNeedsALostBlobIsNamedOnce(t *testing.T) {
	t.Parallel()
	c := statetest.New(t)
	c.Node("a")
	c.Deploy("shop", "f", nil)
	c.Deploy("shop", "f", nil)
	code, err := blob.ParseDigest(state.CodeDigests(c.View().Function("shop", "f").Newest().Config)[0])
	if err != nil {
		t.Fatal(err)
	}
	object := &eventspb.Referrer{Keyspace: events.Name(events.KindBucket, "shop", "photos"), Key: "cat"}
	letter := &eventspb.Referrer{Queue: events.Name(events.KindQueue, "shop", "jobs"), Key: "m1", Dead: true}
	twoPages := func(_ context.Context, req *eventspb.ReferrersRequest) (*eventspb.ReferrersResponse, error) {
		if len(req.GetFrom()) == 0 {
			return &eventspb.ReferrersResponse{Referrers: []*eventspb.Referrer{object}, Next: []byte("more")}, nil
		}
		return &eventspb.ReferrersResponse{Referrers: []*eventspb.Referrer{letter, object}}, nil
	}
	report, err := Names(t.Context(), c.View(), twoPages, []blob.Digest{code})
	var got []string
	for _, item := range report.Items {
		got = append(got, fmt.Sprintf("%s %s in %s, kept: %t", item.Kind, item.Name, item.In, item.Remedy != ""))
	}
	want := []string{
		"object cat in bucket/photos, kept: false",
		"code version 1 in function/f, kept: false",
		"code version 2 in function/f, kept: true",
		"dead letter m1 in queue/jobs, kept: false",
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v", got, err)
	}
}
