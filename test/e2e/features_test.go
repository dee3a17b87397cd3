package e2e

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/testenv"
)

func TestIntegrationNewFeaturesWaitForTheLastNode(t *testing.T) {
	testenv.Slow(t)
	next := testenv.OtherBuild(t, "build-next")
	t.Parallel()
	c := newClusterOf(t, coveyBin, coveyBin, next)
	first, second, upgraded := c.nodes[0], c.nodes[1], c.nodes[2]
	uses := nextFeatures(t, c.client(upgraded))
	refused := func(when, old string) {
		t.Helper()
		for name, use := range uses {
			if err := use(); !errors.Is(err, client.ErrConflict) || !strings.Contains(err.Error(), "upgrade "+old+" first") || strings.Contains(err.Error(), name) {
				t.Fatalf("%s, using %s returned %v", when, name, err)
			}
		}
	}

	c.leadWith(first, second)
	refused("with old leaders", "node-1, node-2")
	c.leadWith(upgraded)
	refused("with a new leader", "node-1, node-2")
	c.restartWith(first, next)
	second.stop()
	refused("while the old node is down", "node-2")
	second.start()
	c.awaitMayRestart()
	c.restartWith(second, next)
	c.restartWith(first, coveyBin)
	refused("after a node went back", "node-1")

	c.restartWith(first, next)
	second.stop()
	useDuringBackup(t, c.client(first), uses["covey.events.v1.Put.next"])
	for _, use := range uses {
		check(t, use())
	}
	checkTooOld(t, second.dir) // it has missed the first use
	second.start()
	c.awaitAgreement()
	// The leader decides by itself when it uses these.
	automatic := regexp.MustCompile(`(?i)\.(bounds|estimate|warmshare)`).MatchString
	want := slices.Sorted(maps.Keys(uses))
	if got := slices.DeleteFunc(c.awaitMayRestart().Features, automatic); !slices.Equal(got, want) {
		t.Errorf("the features in use are %q", got)
	}

	file, restored := filepath.Join(t.TempDir(), "covey.backup"), newNode(t, "restored")
	c.covey("backup", "create", file, "--data-dir", first.dir)
	restore := []string{"backup", "restore", file, "--data-dir", restored.dir, "--peer", restored.peer, "--advertise", "127.0.0.1"}
	if _, err := covey(restore...); !strings.Contains(fmt.Sprint(err), "too old") {
		t.Errorf("restoring with the old build returned %v", err)
	}
	_, err := run(next, restore...)
	check(t, err)
	checkTooOld(t, restored.dir)

	joiner := newNode(t, "joiner")
	if log := joiner.refuses("--join", c.joinToken()); !strings.Contains(log, "upgrade the node") {
		t.Errorf("an old node that joins says %s", log)
	}
	first.stop()
	checkTooOld(t, first.dir)
	check(t, os.Remove(filepath.Join(first.dir, "features")))
	checkTooOld(t, first.dir)
	first.start()
	c.awaitMayRestart()
}

// useDuringBackup requires that a feature's first use fails a backup that has already copied the
// control state. An old build would accept that backup.
func useDuringBackup(t *testing.T, cl *client.Client, use func() error) {
	t.Helper()
	// With more events than the sockets hold, the backup waits for its reader.
	item := fmt.Appendf(nil, "%q", strings.Repeat("x", 48<<10))
	for i := range 400 {
		_, err := cl.PutItem(t.Context(), "default", "items", fmt.Sprint(i), item, client.ItemWrite{})
		check(t, err)
	}
	r, w := io.Pipe()
	defer r.Close()
	go func() {
		_, err := cl.Backup(t.Context(), w)
		w.CloseWithError(err)
	}()
	_, err := r.Read(make([]byte, 1))
	check(t, err, use())
	if _, err := io.Copy(io.Discard, r); !strings.Contains(fmt.Sprint(err), "interrupted the download") {
		t.Errorf("a backup during a first use returned %v", err)
	}
}

// checkTooOld requires that this build refuses a data directory, says why and touches nothing.
func checkTooOld(t *testing.T, dir string) {
	t.Helper()
	before := describeFiles(t, dir)
	_, err := covey("start", "--data-dir", dir)
	if text := fmt.Sprint(err); !strings.Contains(text, "exit status 78") || !strings.Contains(text, "install the newer build") {
		t.Errorf("starting the old build returned %v", err)
	}
	if !maps.Equal(before, describeFiles(t, dir)) {
		t.Error("the old build has changed the data directory")
	}
}

// nextFeatures returns a request for each feature of scripts/build-next.
func nextFeatures(t *testing.T, cl *client.Client) map[string]func() error {
	ctx := t.Context()
	create := func(kind, name string) error {
		_, err := cl.PutSource(ctx, "default", kind, name, wire.SourceSpec{}, 0)
		return err
	}
	check(t, create("table", "items"), create("queue", "jobs"))
	return map[string]func() error{
		"covey.cluster.v1.Source.next": func() error { return create("queue", "next-field") },
		"covey.cluster.v1.SCOPE_NEXT": func() error {
			_, err := cl.CreateToken(ctx, wire.TokenRequest{Scopes: []string{wire.ScopeRead}, Description: "next-value"})
			return err
		},
		"covey.events.v1.Put.next": func() error {
			_, err := cl.PutItem(ctx, "default", "items", "next-field", []byte("1"), client.ItemWrite{})
			return err
		},
		"covey.events.v1.VERDICT_NEXT": func() error {
			_, err := cl.Publish(ctx, "default", "queue", "jobs", wire.Publication{Event: wire.Event{Text: "job"}})
			check(t, err)
			var got []wire.Received
			testenv.Until(t, "a message arrives", func() bool {
				got, _ = cl.Receive(ctx, "default", "jobs", wire.ReceiveRequest{WaitMS: 1000})
				return len(got) > 0
			})
			return cl.Settle(ctx, "default", "jobs", wire.Settlement{Lease: got[0].Lease, Verdict: "dead", Reason: "next-value"})
		},
	}
}

// leadWith restarts other leaders until some of the given nodes lead both groups.
func (c *cluster) leadWith(nodes ...*node) {
	c.t.Helper()
	const tries = 60 // each election has one chance in three
	for range tries {
		groups, others := c.awaitMayRestart().Groups, c.others(nodes...)
		i := slices.IndexFunc(others, func(n *node) bool { return c.id(n) == groups[0].Leader || c.id(n) == groups[1].Leader })
		if i < 0 {
			return
		}
		others[i].kill() // a transfer would always choose the same successor
		others[i].start()
	}
	c.t.Fatalf("other nodes still lead after %d restarts", tries)
}

// describeFiles returns the time of everything in a directory, and the checksum of each file.
func describeFiles(t *testing.T, dir string) map[string]string {
	all := map[string]string{}
	check(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		var data []byte
		if info.Mode().IsRegular() {
			data, err = os.ReadFile(path)
		}
		all[path] = fmt.Sprint(info.ModTime(), sha256.Sum256(data))
		return err
	}))
	return all
}
