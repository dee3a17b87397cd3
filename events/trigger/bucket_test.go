package trigger

import (
	"fmt"
	"testing"

	"github.com/tidwall/gjson"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
)

func TestDeletionSortsBetweenTheWritesAroundIt(t *testing.T) {
	t.Parallel()
	first, last := &eventspb.Item{Revision: 7}, uint64(0)
	for _, change := range []*eventspb.Change{{New: first}, {Old: first}, {New: &eventspb.Item{Revision: 9}}} {
		o := objectOf(resolved{}, nil, change)
		if o.Revision <= last {
			t.Errorf("%s has revision %d after %d", o.Event, o.Revision, last)
		}
		last = o.Revision
	}
}

// Two keys are written, and the first is deleted. Its revision plus one is then that of the second.
func TestChangesHaveRisingSequenceNumbers(t *testing.T) {
	t.Parallel()
	first := &eventspb.Item{Revision: 1}
	var batch []*eventspb.Delivery
	for i, change := range []*eventspb.Change{{New: first}, {New: &eventspb.Item{Revision: 2}}, {Old: first}} {
		body, err := proto.Marshal(change)
		if err != nil {
			t.Fatal(err)
		}
		batch = append(batch, &eventspb.Delivery{Position: uint64(i + 1), Message: &eventspb.Message{ContentType: store.ChangeType, Body: body}})
	}
	for _, c := range []struct {
		kind        Kind
		lambda, raw string
	}{
		{tableKind(), "dynamodb.SequenceNumber", "sequence"},
		{bucketKind(), "s3.object.sequencer", "object.sequencer"},
	} {
		from := resolved{view: newShop(t).store.View}
		event, err := c.kind.lambda(from, batch)
		if err != nil {
			t.Fatal(err)
		}
		for i, d := range batch {
			lambda := gjson.GetBytes(event, fmt.Sprint("Records.", i, ".", c.lambda))
			raw := gjson.GetBytes(c.kind.content(from, d), c.raw)
			if c.kind.Name == "bucket" && raw.Type != gjson.String {
				t.Errorf("the sequencer %s is not a string, as S3's is", raw.Raw)
			}
			if lambda.Uint() != d.Position || raw.Uint() != d.Position {
				t.Errorf("change %d of a %s has the numbers %v and %v", d.Position, c.kind.Name, lambda, raw)
			}
		}
	}
	if id := tableKind().lambdaID(batch[2]); id != "3" {
		t.Errorf("a handler must name the deletion %q", id)
	}
}
