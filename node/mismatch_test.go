package node_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// One replica gets an extra item with valid checksums, as a bug in the store would leave it.
func TestDivergedReplicaShowsInStatusReadinessAndMetrics(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3)
	n, cl := c.Nodes[2], c.Client(c.Nodes[0])
	defer cl.Close()
	testenv.Eventually(t, "all three vote in both groups", func() error {
		s, err := cl.Status(t.Context())
		if err == nil && s.FaultTolerance == 0 {
			return fmt.Errorf("groups: %+v", s.Groups)
		}
		return err
	})
	n.Stop()
	st, err := store.Open(filepath.Join(cluster.GroupDir(n.Config.DataDir, "events"), "events.db"))
	if err != nil {
		t.Fatal(err)
	}
	var diverged bytes.Buffer
	index, put := st.Applied(), &eventspb.Txn{Puts: []*eventspb.Put{{Keyspace: "result/default/", Key: "extra"}}}
	_, applyErr := st.Apply([]store.Entry{{Index: index + 1, Txns: []*eventspb.Txn{put}}})
	_, err = st.WriteTo(&diverged)
	if err := errors.Join(applyErr, err, st.Receive(index, &diverged), st.Install(index), st.Close()); err != nil {
		t.Fatal(err)
	}
	n.Start()
	testenv.Eventually(t, "write an item", func() error {
		_, err := cl.PutSource(t.Context(), "default", "table", "t", wire.SourceSpec{}, 0)
		if err == nil {
			_, err = cl.PutItem(t.Context(), "default", "t", "k", nil, client.ItemWrite{})
		}
		return err
	})
	for page, want := range map[string]string{
		c.Nodes[0].Config.API + "/v1/status": "node-3: state hash mismatch in the events group",
		n.Config.API + "/readyz?verbose":     "[-]replicas",
		n.Config.API + "/metrics":            `covey_group_state_mismatch{group="events"} 1`,
	} {
		testenv.Eventually(t, page+" shows "+want, func() error {
			req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+page, nil)
			req.Header.Set("Authorization", "Bearer "+c.Token)
			req.Close = true
			resp, err := http.DefaultClient.Do(req)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if text, _ := io.ReadAll(resp.Body); !strings.Contains(string(text), want) {
				return fmt.Errorf("%.500s", text)
			}
			return nil
		})
	}
}
