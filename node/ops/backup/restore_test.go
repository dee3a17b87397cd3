package backup

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/blob/clusterstore"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
)

func clusterConfig(dir string) cluster.Config {
	cfg := cluster.DefaultConfig()
	cfg.DataDir = dir
	cfg.Peer.Bind = "127.0.0.1:0"
	return cfg
}

func restoreInto(t *testing.T, dir string, r io.Reader) error {
	_, err := Restore(t.Context(), clusterConfig(dir), clusterstore.Config{DataDir: dir}, r, RestoreOptions{})
	return err
}

func TestRestoreWithoutSpaceSaysWhatToDo(t *testing.T) {
	t.Parallel()
	// Each backup ends with the header of an event store, and the next read fails as a full disk would.
	for size, want := range map[int64]error{1 << 61: errdefs.ErrDiskFull, 100: syscall.ENOSPC} {
		var snapshot, b bytes.Buffer
		out := tar.NewWriter(&b)
		check(t, state.New().View().Snapshot(&snapshot), addBytes(out, entryFormat, fmt.Appendln(nil, format)), addBytes(out, entryState, snapshot.Bytes()))
		check(t, out.WriteHeader(&tar.Header{Name: entryEvents, Size: size}))
		err := restoreInto(t, t.TempDir(), io.MultiReader(&b, iotest.ErrReader(syscall.ENOSPC)))
		if !errors.Is(err, want) || !strings.Contains(err.Error(), "larger disk") {
			t.Errorf("got %v, want %q with a remedy", err, want)
		}
	}
}
