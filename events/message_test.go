package events_test

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

func TestEncodeReplacesInvalidUTF8(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ in, want *eventspb.Message }{
		{&eventspb.Message{Id: "a", Body: []byte("\xff")}, &eventspb.Message{Id: "a", Body: []byte("\xff")}},
		{
			&eventspb.Message{Id: "a", Key: "k\xff", Body: []byte("\xff"), Attributes: map[string]string{"n": "v", "\xfe": "\xfd."}},
			&eventspb.Message{Id: "a", Key: "k\uFFFD", Body: []byte("\xff"), Attributes: map[string]string{"n": "v", "\uFFFD": "\uFFFD."}},
		},
	} {
		got := &eventspb.Message{}
		if err := proto.Unmarshal(events.Encode(c.in), got); err != nil || !proto.Equal(got, c.want) {
			t.Errorf("%v came back as %v, %v", c.in, got, err)
		}
	}
}
