package node_test

import (
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
)

func TestKeysThatLookLikePathsStayDistinct(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1)
	cl := c.Client(c.Nodes[0])
	defer cl.Close()
	if _, err := cl.PutSource(t.Context(), "default", "table", "t", wire.SourceSpec{}, 0); err != nil {
		t.Fatal(err)
	}
	keys := []string{"a", "a/", "a/b", "a/b/", "a%2Fb", "a?b"}
	for _, key := range keys {
		if _, err := cl.PutItem(t.Context(), "default", "t", key, []byte(key), client.ItemWrite{}); err != nil {
			t.Fatalf("put %q: %v", key, err)
		}
	}
	for _, key := range keys {
		if value, _, err := cl.Item(t.Context(), "default", "t", key); err != nil || string(value) != key {
			t.Errorf("item %q = %q, %v", key, value, err)
		}
	}
}
