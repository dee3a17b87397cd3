package jetstream

import (
	"encoding/base64"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/eventspb"
)

func TestForgedTokensReachNoOtherConsumer(t *testing.T) {
	t.Parallel()
	f := &connector.Feed{Remote: "S", Group: "g"}
	for token, want := range map[string]bool{
		"$JS.ACK.S.g.1.5.5.0.0":                           true,
		"$JS.ACK.domain.account.S.g.1.5.5.0.0.x":          true,
		"$JS.ACK.S.g.1.6.5.0.0":                           false,
		"$JS.ACK.OTHER.c.1.5.S.g.0":                       false,
		"$JS.API.S.g.1.5.5.0.0":                           false,
		"$JS.ACK.S.g.1.5.5.0.0 0\r\n\r\nPUB x":            false,
		"$JS.ACK.S.g.1.5.5.0." + strings.Repeat("0", 5e3): false,
	} {
		if got := granted(f, &eventspb.Lease{Seq: 5, Token: token}); got != want {
			t.Errorf("%.60q: got %v", token, got)
		}
	}
}

func TestOtherProducersCannotSteerTheDelivery(t *testing.T) {
	t.Parallel()
	f := &connector.Feed{Remote: "S", Connection: "bus"}
	forged := events.Encode(&eventspb.Message{Id: "m", Blob: "secret", Attributes: map[string]string{
		"covey-qualifier": "old", "covey-to": "http://x", events.AttrCaller: "admin", events.AttrDepth: "2", "color": "red",
	}})
	m := message(f, "s", nats.Header{envelopeHeader: {base64.RawStdEncoding.EncodeToString(forged)}}, nil, 1, time.Now())
	if m.GetBlob() != "" || !maps.Equal(m.GetAttributes(), map[string]string{events.AttrDepth: "2", "color": "red", "subject": "s", "nats-subject": "s"}) {
		t.Errorf("the envelope became %v", m)
	}
	m = message(f, "s\xff", nats.Header{"a\xff": {"\xff"}, "content-type": {"\xff"}, "covey-qualifier": {"old"}, "caller": {"admin"}}, nil, 1, time.Now())
	if _, err := proto.Marshal(m); err != nil || m.GetAttributes()["covey-qualifier"] != "" || m.GetAttributes()[events.AttrCaller] != "connection/bus" {
		t.Errorf("the headers became %v: %v", m, err)
	}
}

func TestAPublisherCannotClaimAnotherSubject(t *testing.T) {
	t.Parallel()
	envelope := events.Encode(&eventspb.Message{Id: "m", Attributes: map[string]string{"nats-subject": "admin", "covey-value.nats-subject": "admin"}})
	for _, header := range []nats.Header{
		{"nats-subject": {"admin"}, "NATS_SUBJECT": {"admin"}},
		{envelopeHeader: {base64.RawStdEncoding.EncodeToString(envelope)}},
		{"ce-specversion": {"1.0"}, "ce-id": {"1"}, "ce-type": {"t"}, "ce-source": {"s"}, "ce-natssubject": {"admin"}},
	} {
		got := events.SenderAttributes(message(new(connector.Feed), "guest", header, nil, 1, time.Now()).GetAttributes())
		if got["nats-subject"].Value != "guest" || got["NATS_SUBJECT"].Value+got["natssubject"].Value != "" {
			t.Errorf("%v became %v", header, got)
		}
	}
}
