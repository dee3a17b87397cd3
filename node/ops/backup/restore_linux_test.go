package backup

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/blob/clusterstore"
	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/events/broker"
	"github.com/covey-dev/covey/test/testenv"
)

func TestRestoreThatIsKilledAtAnyStepIsCompleteOrCanBeRepeated(t *testing.T) {
	t.Parallel()
	sent := eventsCopy(t)
	data, err := archiveEvents(t, sent, func(*os.File) {})
	check(t, err)
	crashes := testenv.Crashes(t, t.TempDir(), func(dir string) { check(t, restoreInto(t, dir, bytes.NewReader(data))) })
	complete := 0
	for step, dir := range crashes {
		eventsDir, blobsDir := cluster.GroupDir(dir, broker.GroupName), clusterstore.Config{DataDir: dir}.Dir()
		if raftlog.DiskUsage(eventsDir)+raftlog.DiskUsage(blobsDir) > 0 {
			if _, err := cluster.Init(t.Context(), clusterConfig(dir)); err == nil {
				t.Fatalf("step %d: a new cluster has adopted a part of the backup", step)
			}
		}
		if err := restoreInto(t, dir, bytes.NewReader(data)); errors.Is(err, cluster.ErrExists) {
			complete++
		} else if err != nil {
			t.Fatalf("step %d: %v", step, err)
		}
		digest := sha256.Sum256([]byte(itemBlob))
		for path, want := range map[string]string{
			filepath.Join(eventsDir, "events.db"):                                     string(sent[raftlog.HeaderSize:]),
			filepath.Join(blobsDir, fmt.Sprintf("objects/%x/%x", digest[:1], digest)): itemBlob,
		} {
			if got, err := os.ReadFile(path); string(got) != want {
				t.Errorf("step %d: %s differs from the backup: %v", step, path, err)
			}
		}
		// The first start needs these to install the state, and to build a group around the event store.
		for _, path := range []string{filepath.Join(dir, "restore"), filepath.Join(dir, "pending"), filepath.Join(eventsDir, "restored")} {
			if _, err := os.Stat(path); err != nil {
				t.Errorf("step %d: %v", step, err)
			}
		}
	}
	t.Logf("%d of %d steps left a complete restore", complete, len(crashes))
	if complete == 0 || len(crashes)-complete < 10 {
		t.Error("the test has missed steps")
	}
}
