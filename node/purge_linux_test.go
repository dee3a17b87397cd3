package node_test

import (
	"bytes"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

func TestPurgedMessagesLeaveBackupsAndTheDisk(t *testing.T) {
	t.Parallel()
	const secret = "card-4111 "
	c, ctx := nodetest.Start(t, 1), t.Context()
	cl := c.Client()
	defer cl.Close()
	if _, err := cl.PutSource(ctx, "default", "queue", "q", wire.SourceSpec{}, 0); err != nil {
		t.Fatal(err)
	}
	send := func(count, size int) {
		event := wire.Publication{Event: wire.Event{Text: strings.Repeat(secret, size/len(secret))}}
		if _, err := cl.Publish(ctx, "default", "queue", "q", slices.Repeat([]wire.Publication{event}, count)...); err != nil {
			t.Fatal(err)
		}
	}
	for range 50 { // more messages than one log entry sweeps
		send(50, 8000)
	}
	send(1, 100_000) // becomes a blob
	if _, err := cl.Purge(ctx, "default", "queue", "q", wire.Selection{}); err != nil {
		t.Fatal(err)
	}
	var backup bytes.Buffer
	if _, err := cl.Backup(ctx, &backup); err != nil {
		t.Fatal(err)
	}
	if found := bytes.Contains(backup.Bytes(), []byte(secret)); found || backup.Len() > 1<<20 {
		t.Errorf("the backup has %d bytes; purged messages are in it: %v", backup.Len(), found)
	}
	testenv.Until(t, "the store frees its disk space", func() bool {
		var info syscall.Stat_t
		err := syscall.Stat(filepath.Join(cluster.GroupDir(c.Nodes[0].Config.DataDir, "events"), "events.db"), &info)
		return err == nil && info.Blocks*512 < 17<<20
	})
}
