package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/testenv"
)

const storedItems = 20

func storedObject() []byte { return bytes.Repeat([]byte("object "), 20_000) }

// diskImage holds the files of a single node with every kind of data.
type diskImage struct {
	token string
	files map[string][]byte
}

func (n *node) recoverArgs() []string {
	return []string{"cluster", "recover", "--yes", "--data-dir", n.dir, "--peer", n.peer, "--advertise", "127.0.0.1"}
}

func newDiskImage(t *testing.T, end func(*node)) diskImage {
	c := newCluster(t, 1)
	n := c.nodes[0]
	for _, kind := range []string{"table", "bucket", "queue"} {
		c.covey(kind, "create", "kept", "--data-dir", n.dir)
	}
	c.putItems(n, 1)
	n.stop()
	c.covey(n.recoverArgs()...) // takes a snapshot of both groups
	n.start()
	c.awaitTolerance(n, 0)
	c.deploy("noted", wire.FunctionSpec{})
	cl, object := c.client(), storedObject()
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(object)), nil }
	check(t, cl.PutObject(t.Context(), "default", "kept", "o", "text/plain", open, int64(len(object))))
	c.covey("queue", "send", "kept", "-d", "message", "--data-dir", n.dir)
	c.putItems(n, storedItems)
	await(t, time.Minute, "all data", c.checkData)
	end(n)

	image := diskImage{c.token, map[string][]byte{}}
	check(t, fs.WalkDir(os.DirFS(n.dir), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
		case name == "run", name == "layers", name == "runtimes", strings.HasPrefix(name, "raft-backup-"):
			return fs.SkipDir // no start reads these
		case d.Type().IsRegular() && d.Name() != "reserve":
			image.files[name], err = os.ReadFile(filepath.Join(n.dir, name))
		}
		return err
	}))
	return image
}

// restore returns a stopped node with a copy of the files.
func (image diskImage) restore(t *testing.T) (*cluster, *node) {
	n := newNode(t, "node-1")
	for name, content := range image.files {
		path := filepath.Join(n.dir, name)
		check(t, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, content, 0o755))
	}
	return &cluster{t: t, nodes: []*node{n}, token: image.token}, n
}

// checkData reads back what newDiskImage stored. Wrong data fails the test at once.
func (c *cluster) checkData() error {
	if err := c.checkItems(c.nodes[0], storedItems); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), 30*time.Second)
	defer cancel()
	cl := c.once()
	var object bytes.Buffer
	if err := cl.GetObject(ctx, "default", "kept", "o", &object); err != nil {
		return err
	}
	messages, err := cl.Browse(ctx, "default", "queue", "kept", client.BrowseQuery{})
	if err != nil {
		return err
	}
	if len(messages.Items) != 1 || !bytes.Equal(object.Bytes(), storedObject()) {
		c.t.Errorf("wrong data: %d messages, an object of %d bytes", len(messages.Items), object.Len())
	}
	_, err = call(ctx, cl, "noted", ledger.Order{Op: ledger.OpNote}, nil)
	return err
}

// A soak run tries every damage on every file. Otherwise each file gets one of them,
// after either a kill or a clean stop.
func TestDamageGivesCompleteDataOrNamesTheFile(t *testing.T) {
	t.Parallel()
	for round, end := range []func(*node){(*node).kill, (*node).stop} {
		image := newDiskImage(t, end)
		for i, name := range slices.Sorted(maps.Keys(image.files)) {
			damages := testenv.Damages(image.files[name], 3)
			for j, d := range damages {
				sampled := j == i%len(damages) && i%2 == round
				if testenv.Size(sampled, true) {
					t.Run(fmt.Sprintf("%s/%s/%s", []string{"killed", "stopped"}[round], name, d.Name), func(t *testing.T) {
						t.Parallel()
						image.tryDamage(t, name, d)
					})
				}
			}
		}
	}
}

func (image diskImage) tryDamage(t *testing.T, name string, d testenv.Damage) {
	c, n := image.restore(t)
	check(t, d.Apply(filepath.Join(n.dir, name)))
	named := func(text string) bool {
		want := filepath.Base(name)
		if d.Name == "deleted" && filepath.Dir(name) == filepath.Dir(firstSegment) {
			want = filepath.Dir(name) // nothing else records a segment's name
		}
		return strings.Contains(text, want)
	}
	if n.serves(func() error {
		err := c.checkData()
		if err != nil && strings.HasPrefix(name, "blobs/") && named(fmt.Sprint(err, string(tail(n.log, 1<<20)))) {
			return nil // only that blob is unavailable
		}
		return err
	}) {
		return
	}
	_, failure, _ := strings.Cut(string(tail(n.log, 1<<20)), "covey: start node")
	if !named(failure) {
		t.Fatal("the node panicked or did not name the file")
	}
	if !strings.Contains(failure, "covey cluster recover") {
		return
	}
	// The remedy works. It loses data only if the damaged file had the last copy.
	out := c.covey(n.recoverArgs()...)
	n.start()
	if strings.HasSuffix(name, ".log") || strings.HasSuffix(name, "events.db") {
		if strings.Contains(out, "are lost") {
			c.putItems(n, 1)
			return
		}
	}
	await(t, time.Minute, "all data after the recovery", c.checkData)
}
