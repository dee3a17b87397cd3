package e2e

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// TestAClusterGrowsWhileEventsFlow grows a cluster from one node to three and then
// seven, with five voters in each group, under continuous writes. The newest node must
// return every accepted event once, in its writer's order.
func TestAClusterGrowsWhileEventsFlow(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1)
	if _, err := c.client().PutSource(t.Context(), "default", "stream", "written", wire.SourceSpec{}, 0); err != nil {
		t.Fatal(err)
	}
	writing, stop := context.WithCancel(t.Context())
	defer stop()
	accepted := make([][]string, 4) // by writer
	var writers sync.WaitGroup
	for w := range accepted {
		cl := c.client()
		writers.Go(func() { accepted[w] = publish(writing, cl, fmt.Sprint("writer-", w)) })
	}
	for _, grown := range []struct{ nodes, voters int }{{3, 3}, {7, 5}} {
		for len(c.nodes) < grown.nodes {
			n := newNode(t, fmt.Sprintf("node-%d", len(c.nodes)+1))
			n.start("--join", c.joinToken())
			c.nodes = append(c.nodes, n)
		}
		await(t, formTime, "both groups have grown", func() error { return c.voting(grown.voters) })
	}
	stop()
	writers.Wait()

	found := readAll(t, c.client(c.nodes[len(c.nodes)-1]))
	for w, texts := range accepted {
		key := fmt.Sprint("writer-", w)
		if len(texts) == 0 {
			t.Errorf("%s: nothing was accepted", key)
		}
		t.Logf("%s: %d events accepted, %d found", key, len(texts), len(found[key]))
		rest := found[key]
		for _, text := range texts {
			// Events in between were written but not acknowledged.
			for len(rest) > 0 && rest[0] != text {
				rest = rest[1:]
			}
			if len(rest) == 0 {
				t.Errorf("%s: %s was accepted, and is lost or not in order", key, text)
				break
			}
			rest = rest[1:]
		}
	}
}

// publish writes events with a key until ctx ends, and returns those that were accepted.
func publish(ctx context.Context, cl *client.Client, key string) (accepted []string) {
	for n := 0; ctx.Err() == nil; n++ {
		text := fmt.Sprint(key, " ", n)
		// Let a write in flight finish when the test stops.
		_, err := cl.Publish(context.WithoutCancel(ctx), "default", "stream", "written", wire.Publication{Event: wire.Event{Key: key, Text: text}})
		if err == nil {
			accepted = append(accepted, text)
		}
		pace(ctx)
	}
	return accepted
}

// readAll returns the contents of the stream by their key, in order.
func readAll(t *testing.T, cl *client.Client) map[string][]string {
	t.Helper()
	found := map[string][]string{}
	for next := uint64(1); ; {
		page, err := cl.Read(t.Context(), "default", "stream", "written", client.ReadQuery{From: next, Max: 1000})
		if err != nil {
			t.Fatal(err)
		}
		if len(page.Items) == 0 {
			return found
		}
		for _, e := range page.Items {
			found[e.Key] = append(found[e.Key], e.Text)
		}
		next = page.Next
	}
}

// voting checks the number of voters in each Raft group, as seen by the first node.
func (c *cluster) voting(want int) error {
	req, err := http.NewRequest(http.MethodGet, "http://"+c.nodes[0].api+"/metrics", nil)
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+c.token)
	resp, err := (&http.Client{Timeout: 5 * time.Second}).Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	groups := 0
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if line := lines.Text(); strings.HasPrefix(line, "covey_group_voters{") {
			if !strings.HasSuffix(line, fmt.Sprint(" ", want)) {
				return fmt.Errorf("want %d voters: %s", want, line)
			}
			groups++
		}
	}
	if groups != 2 {
		return fmt.Errorf("%s tells of %d groups, not 2: %s", c.nodes[0].name, groups, resp.Status)
	}
	return nil
}
