package node_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

func TestIndexBeyondTheQuotaIsReportedThroughAFollower(t *testing.T) {
	t.Parallel()
	c, ctx := nodetest.Start(t, 2), t.Context()
	s := &tenant{Client: c.Client(c.Nodes[1]), t: t, cluster: c}
	defer s.Close()
	spec := wire.SourceSpec{Key: []string{"id:number"}}
	_, err := s.PutSource(ctx, "shop", "table", "orders", spec, 0)
	s.must(err)
	var lines bytes.Buffer
	for i := range 1000 {
		fmt.Fprintf(&lines, `{"Item":{"id":{"N":"%d"},"phase":{"S":"%01000d"}}}`+"\n", i, i)
	}
	testenv.Poll(t, func() error { // the second node may have yet to find the events leader
		_, err := s.ImportItems(ctx, "shop", "orders", lines.Bytes(), 1)
		return err
	})

	s.must(s.PutLimits(ctx, "shop", wire.Limits{MaxStorageBytes: 1 << 20}, 0))
	spec.Indexes = []byte(`{"byPhase":{"key":["phase"]}}`)
	_, err = s.PutSource(ctx, "shop", "table", "orders", spec, 0)
	s.must(err)
	shows := func(want string, get func() (any, error)) {
		t.Helper()
		testenv.Poll(t, func() error {
			got, err := get()
			if err != nil {
				return err
			}
			if text := fmt.Sprintf("%+v", got); !strings.Contains(text, want) {
				return fmt.Errorf("%.2000s lacks %q", text, want)
			}
			return nil
		})
	}
	shows("--max-storage", func() (any, error) {
		status, err := s.TableStatus(ctx, "shop", "orders")
		if err != nil || status.Backfill == nil {
			return nil, err
		}
		return status.Backfill.Remedy, nil
	})
	shows("table shop/orders is stuck building index byPhase: ", func() (any, error) { return s.Status(ctx) })
	shows(`covey_table_backfill_failing{app="shop",table="orders"} 1`, func() (any, error) {
		req, _ := http.NewRequestWithContext(ctx, "GET", fmt.Sprint("http://", c.Leader().APIAddr(), "/metrics"), nil)
		req.Header.Set("Authorization", "Bearer "+c.Token)
		req.Close = true
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return nil, err
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		return string(text), err
	})

	s.must(s.PutLimits(ctx, "shop", wire.Limits{MaxStorageBytes: 1 << 30}, 0))
	shows("State:ready}] Backfill:<nil>", func() (any, error) { return s.TableStatus(ctx, "shop", "orders") })
}
