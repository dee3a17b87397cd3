package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

// A leader dies with uncommitted entries, and the others take a snapshot among them.
func TestIntegrationDaemonRepairsAConflictingLogWithoutASupervisor(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newCluster(t, 3)
	c.awaitHealthy(3, testenv.Timeout)
	c.deploy("noted", wire.FunctionSpec{})
	old := c.leader()
	c.covey("--data-dir", old.dir, "queue", "create", "q")
	old.kill()
	appendUncommitted(t, old.dir)

	others := c.others(old)
	cl := c.client(others...)
	for n := range 160 { // large entries bring the snapshot forward
		var spec wire.TriggerSpec
		text := fmt.Appendf(nil, `{"function":"noted","queue":"q","schema":{"description":"%d%s"},"pattern":{"detail":{"a":["%[2]s"]}}}`, n, strings.Repeat("x", 60_000))
		if err := json.Unmarshal(text, &spec); err != nil {
			t.Fatal(err)
		}
		testenv.Poll(t, func() error {
			_, err := cl.PutTrigger(t.Context(), "default", "big", spec, 0)
			return err
		})
	}
	for _, n := range others {
		testenv.Until(t, "a snapshot", func() bool {
			found, _ := filepath.Glob(filepath.Join(n.dir, "raft/control/snapshots/*[0-9]"))
			return len(found) > 0
		})
	}

	old.start()
	testenv.Until(t, "a repair", func() bool { return strings.Contains(string(tail(old.log, 1<<20)), "repaired replica has caught up") })
	c.awaitHealthy(3, testenv.Timeout)
	old.awaitGoodStatus()
	c.deploy("noted", wire.FunctionSpec{}, old)
}

func appendUncommitted(t *testing.T, dataDir string) {
	log, err := raftlog.Open(raftlog.Config{Dir: filepath.Join(dataDir, "raft/control"), MarkFile: filepath.Join(dataDir, "control.mark")})
	if err != nil {
		t.Fatal(err)
	}
	var last raft.Log
	_, index := log.Bounds()
	err = log.GetLog(index, &last)
	var entries []*raft.Log
	for n := range uint64(1000) {
		entries = append(entries, &raft.Log{Index: index + 1 + n, Term: last.Term, Type: raft.LogNoop})
	}
	if err := errors.Join(err, log.StoreLogs(entries), log.Close()); err != nil {
		t.Fatal(err)
	}
}
