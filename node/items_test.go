package node_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

func TestKeysThatLookLikePathsStayDistinct(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1)
	cl := c.Client(c.Nodes[0])
	defer cl.Close()
	if _, err := cl.PutSource(t.Context(), "default", "table", "t", wire.SourceSpec{}, 0); err != nil {
		t.Fatal(err)
	}
	keys := []string{"a", "a/", "a/b", "a/b/", "a%2Fb", "a?b", "a//b", "/a", ".", "..", "a/../b", "../../../../functions/f", "a\nb", "https://shop.example/cart?id=7#top"}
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
	for _, key := range keys {
		if err := cl.DeleteItem(t.Context(), "default", "t", key, client.ItemWrite{}); err != nil {
			t.Errorf("delete %q: %v", key, err)
		}
	}
	if left, err := cl.Items(t.Context(), "default", "t", "", "", 0); err != nil || len(left.Items) > 0 {
		t.Errorf("the table still has %+v, %v", left, err)
	}
}

func TestLargeTableCanBeListedThroughEveryNode(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 2)
	cl := c.Client(c.Nodes[0])
	defer cl.Close()
	if _, err := cl.PutSource(t.Context(), "default", "table", "t", wire.SourceSpec{}, 0); err != nil {
		t.Fatal(err)
	}
	const items = 70
	for i := range items {
		if _, err := cl.PutItem(t.Context(), "default", "t", fmt.Sprintf("%01000d", i), make([]byte, 64<<10), client.ItemWrite{}); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range c.Nodes {
		through := c.Client(n)
		defer through.Close()
		testenv.Poll(t, func() error { // the second node may have yet to find the events leader
			listed := 0
			for after, more := "", true; more; {
				page, err := through.Items(t.Context(), "default", "t", "", after, 1000)
				if err != nil {
					return err
				}
				listed += len(page.Items)
				after = page.Items[len(page.Items)-1].Key
				more = page.More
			}
			if listed != items {
				t.Errorf("%d items were listed, want %d", listed, items)
			}
			return nil
		})
	}
}

func TestPageOfAStreamCountsEscapes(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1)
	cl := c.Client(c.Nodes[0])
	defer cl.Close()
	if _, err := cl.PutSource(t.Context(), "default", "stream", "s", wire.SourceSpec{}, 0); err != nil {
		t.Fatal(err)
	}
	const count = 12
	for range count {
		if _, err := cl.Publish(t.Context(), "default", "stream", "s", wire.Publication{Event: wire.Event{Bytes: make([]byte, 200<<10)}}); err != nil {
			t.Fatal(err)
		}
	}
	read := 0
	for page, err := range cl.ReadPages(t.Context(), "default", "stream", "s", client.ReadQuery{From: 1}) {
		if err != nil {
			t.Fatal(err)
		}
		if encoded, _ := json.Marshal(page); len(encoded) > 10<<20 {
			t.Errorf("%d events took %d bytes", len(page.Items), len(encoded))
		}
		read += len(page.Items)
	}
	if read != count {
		t.Errorf("%d events were read", read)
	}
}
