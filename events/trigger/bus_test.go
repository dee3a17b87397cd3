package trigger

import (
	"bytes"
	"testing"

	"github.com/covey-dev/covey/events/eventspb"
)

func TestBusDocumentKeepsABinaryPayload(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	parsed, err := Parse("shop", "t", "f", input{"bus": "bus"})
	if err != nil {
		t.Fatal(err)
	}
	doc, err := document(s.router.resolve(parsed), &eventspb.Delivery{Message: &eventspb.Message{Body: []byte{0xff}}})
	if err != nil || !bytes.Contains(doc, []byte(`"/w=="`)) {
		t.Errorf("got %s, %v", doc, err)
	}
}
