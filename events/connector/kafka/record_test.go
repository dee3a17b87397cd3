package kafka

import (
	"maps"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/eventspb"
)

func TestAMessageSurvivesATopicWithoutItsPrivileges(t *testing.T) {
	t.Parallel()
	want := &eventspb.Message{
		Id: "a", Key: "k", ContentType: "text/plain", Body: []byte("b"), TimeUnixMs: 5,
		Attributes: map[string]string{events.AttrDepth: "3", "content-type": "its own"},
	}
	events.SetAttribute(want.Attributes, headerID, events.Attribute{Type: "Number", Value: "7"})
	sent := proto.CloneOf(want)
	sent.Attributes[events.AttrCaller], sent.Attributes["covey-to"] = "admin", "http://example.com"
	if got := new(parts).messageOf(&connector.Feed{Source: new(clusterpb.Source)}, "", recordOf("t", sent)); !proto.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestForeignHeadersAreOnlyAttributes(t *testing.T) {
	t.Parallel()
	m := new(parts).messageOf(new(connector.Feed), "", &kgo.Record{Topic: "t", Partition: 2, Offset: 9, Key: []byte{255}, Headers: []kgo.RecordHeader{
		{Key: "depth", Value: []byte("300")}, {Key: "Content-Type", Value: []byte("text/csv")}, {Key: "raw", Value: []byte{255}},
	}})
	want := map[string]events.Attribute{"depth": {Type: "String", Value: "300"}, "raw": {Type: "Binary", Value: "/w=="}, attrKeyEncoding: {Type: "String", Value: "base64"}}
	if _, err := proto.Marshal(m); err != nil || !strings.HasPrefix(m.GetId(), "t-2-9-") || m.GetContentType() != "text/csv" ||
		m.GetAttributes()[events.AttrDepth] != "" || !maps.Equal(events.SenderAttributes(m.GetAttributes()), want) {
		t.Errorf("got %v, %v", m, err)
	}
}
