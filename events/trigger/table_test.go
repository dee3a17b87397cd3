package trigger

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/tidwall/gjson"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/events/table/attribute"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

func TestTypedTableSettingsAreCheckedTogether(t *testing.T) {
	t.Parallel()
	id := []string{"id"}
	for want, spec := range map[string]wire.SourceSpec{
		`[id n:number] {"a":{"key":["x"],"include":[]},"b":{"key":["id","y"],"local":true}}`: {
			Key: []string{"id:string", "n:number"}, Indexes: []byte(`{"b": {"local": true, "key": ["id", "y"]}, "a": {"key": ["x:string"], "include": []}}`),
		},
		"need a typed table":               {Expires: "until"},
		"itemTTL does not apply":           {Key: id, ItemTTLMS: 1000},
		"unknown type":                     {Key: []string{"id:int"}},
		"it has 3 attributes":              {Key: []string{"a", "b", "c"}},
		"a/keys is wrong":                  {Key: id, Indexes: []byte(`{"a": {"keys": ["x"]}}`)},
		"a string in one key and a number": {Key: id, Indexes: []byte(`{"a": {"key": ["id:number"]}}`)},
		"is local":                         {Key: id, Indexes: []byte(`{"a": {"key": ["id", "x"], "local": true}}`)},
	} {
		s, err := ParseSource(state.SourceKey{Kind: state.TableSource, App: "shop", Name: "t"}, setting.StructOf(&spec))
		if got := fmt.Sprintln(s.GetKey(), s.GetIndexes(), err); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestEventsOfATypedTable(t *testing.T) {
	t.Parallel()
	stored := func(phase string) *eventspb.Item {
		item := attribute.Item{"buyer": attribute.String("ann"), "placed": attribute.NumberFromInt(3), "phase": attribute.String(phase), "paid": attribute.Bool(false)}
		return &eventspb.Item{Value: attribute.Marshal(item)}
	}
	const keys = `{"buyer":{"S":"ann"},"placed":{"N":"3"}}`
	modify := &eventspb.Change{Old: stored("open"), New: stored("paid")}
	for _, c := range []struct {
		images, format string
		change         *eventspb.Change
		want           string
	}{
		{"", "", modify, `["MODIFY","NEW_AND_OLD_IMAGES",` + keys + `,{"S":"open"},{"BOOL":false}]`},
		{"new", "", modify, `["MODIFY","NEW_IMAGE",` + keys + `,{"BOOL":false}]`},
		{"old", "", &eventspb.Change{New: stored("open")}, `["INSERT","OLD_IMAGE",` + keys + `]`},
		{"keys", "", &eventspb.Change{Old: stored("open"), Expired: true}, `["REMOVE","KEYS_ONLY",` + keys + `,"Service"]`},
		{"new", "raw", modify, `["modify",{"buyer":"ann","placed":3},"paid"]`},
	} {
		s := newShop(t)
		s.store.Source(&clusterpb.Source{Kind: "table", App: "shop", Name: "orders", Key: []string{"buyer", "placed:number"}, Images: c.images})
		s.trigger(state.TableSource, func(t *clusterpb.Trigger) {
			t.From = statetest.On(state.TableSource, "orders")
			t.Format = cmp.Or(c.format, "lambda")
			t.Pattern = `{"detail": {"key": {"placed": [{"numeric": [">", 2]}]}}}`
		})
		change := proto.CloneOf(c.change)
		change.Keyspace = "table/shop/orders"
		body, _ := proto.Marshal(change)
		m := &eventspb.Message{ContentType: store.ChangeType, Body: body}
		const queue = "trigger/shop/t"
		payload, err := s.rule(queue).Payload(queue, []*eventspb.Delivery{{Message: m}})
		if err != nil || !s.policy(queue).Accept(m) {
			t.Fatalf("the event is not delivered: %v", err)
		}
		path := `Records.0.[eventName,dynamodb.StreamViewType,dynamodb.Keys,dynamodb.OldImage.phase,dynamodb.NewImage.paid,userIdentity.type]`
		if c.format == "raw" {
			path = `[change,key,old.phase,new.phase]`
			if key := payload.Asserted["event-key"]; key != `{"buyer":"ann","placed":3}` {
				t.Errorf("the event's key is %q", key)
			}
		}
		if got := gjson.GetBytes(payload.Body, path).Raw; got != c.want {
			t.Errorf("with images %q: got %s, want %s", c.images, got, c.want)
		}
	}
}
