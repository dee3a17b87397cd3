package quota

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/bucket/buckettest"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/test/testenv"
)

// fixture is a broker with fixed sizes and a small disk, on which no blob is referenced.
type fixture struct {
	Broker
	blob.Disk
	sizes        map[string]uint64
	measurements atomic.Int64
	blobs        *blob.Store
}

func (f *fixture) Sizes(context.Context, string) (map[string]uint64, error) {
	f.measurements.Add(1)
	return f.sizes, nil
}

func (f *fixture) Free(string) (int64, error) {
	_, used := f.blobs.Len()
	return 1<<30 + 4<<20 - used, nil
}

const testQuota = 64 << 20

func run(t *testing.T, test func(*testing.T, *fixture, *Quotas)) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		f, cfg := &fixture{sizes: map[string]uint64{}}, blob.DefaultConfig()
		cfg.Dir, cfg.Self, cfg.FS, cfg.Watermark, cfg.Transport = t.TempDir(), "a", f, 1<<30, struct{ blob.Transport }{}
		cfg.Owners = func(blob.Digest) []string { return []string{"a"} }
		cfg.Member = func(string) blob.Member { return blob.Member{Alive: true} }
		cfg.Referenced = func(context.Context) (iter.Seq2[blob.Digest, bool], error) {
			return func(func(blob.Digest, bool) bool) {}, nil
		}
		var err error
		if f.blobs, err = blob.Open(cfg); err != nil {
			t.Fatal(err)
		}
		go func() { _ = f.blobs.Run(t.Context()) }()
		q, err := New(Config{Broker: f, Blobs: f.blobs, View: statetest.New(t).View, Default: testQuota, Registerer: prometheus.NewRegistry()})
		if err != nil {
			t.Fatal(err)
		}
		test(t, f, q)
	})
}

func TestRefusedWritesShareMeasurements(t *testing.T) {
	run(t, func(t *testing.T, f *fixture, q *Quotas) {
		var writers sync.WaitGroup
		for i := range 100 {
			writers.Go(func() {
				time.Sleep(time.Duration(i) * refusalInterval / 100)
				if err := q.reserve(t.Context(), "a", "", testQuota+1); !errors.Is(err, events.ErrQuota) {
					t.Errorf("got %v", err)
				}
			})
		}
		writers.Wait()
		if n := f.measurements.Load(); n != 2 {
			t.Errorf("measured %d times", n)
		}
	})
}

func TestUnfinishedUploadsAreLimited(t *testing.T) {
	run(t, func(t *testing.T, f *fixture, q *Quotas) {
		for i := range maxUploads {
			f.sizes[fmt.Sprint("upload/a/b/", i)] = 1
		}
		for name, want := range map[string]error{"upload/a/b/new": events.ErrQuota, "upload/a/b/7": nil, "bucket/a/b": nil} {
			if err := q.reserve(t.Context(), "a", name, 1); !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", name, err, want)
			}
		}
	})
}

func TestOverwritingSparesTheDiskAndReaders(t *testing.T) {
	run(t, func(t *testing.T, f *fixture, q *Quotas) {
		objects, in := bucket.New(buckettest.NewItems(), q, clock.System{}), bucket.Bucket{App: "a", Name: "b"}
		var first io.ReadCloser
		for i := range 20 {
			o, err := objects.Put(t.Context(), in, "key", strings.NewReader(fmt.Sprintf("%300000d", i)), bucket.WriteOptions{})
			if spare := f.blobs.Spare(); err != nil || spare < 1<<20 {
				t.Fatalf("write %d leaves %d bytes to others: %v", i, spare, err)
			}
			if first == nil {
				first = objects.Read(t.Context(), o, 0, o.GetBytes())
			}
		}
		time.Sleep(time.Minute)
		if _, err := io.Copy(io.Discard, first); errors.Join(err, first.Close()) != nil {
			t.Errorf("read the overwritten object: %v", err)
		}
		time.Sleep(time.Minute)
		if n, _ := f.blobs.Len(); n != 0 {
			t.Errorf("%d blobs are left", n)
		}
	})
}

func TestCodeOutlastsItsUploadDuringADeploy(t *testing.T) {
	run(t, func(t *testing.T, f *fixture, q *Quotas) {
		digest, _, err := q.PutCode(t.Context(), "", "", strings.NewReader("code"))
		if err != nil {
			t.Fatal(err)
		}
		err = q.Deploy(t.Context(), auth.Principal{}, "a", []*clusterpb.Artifact{{Digest: digest}}, func() error {
			time.Sleep(unownedTTL + time.Minute) // fake time
			if n, _ := f.blobs.Len(); n == 0 {
				return errors.New("the code was collected before the version's commit")
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if n, _ := f.blobs.Len(); n != 0 {
			t.Error("the code is still pinned")
		}
	})
}

func TestScratchDisksTogetherFitTheQuota(t *testing.T) {
	run(t, func(t *testing.T, _ *fixture, q *Quotas) {
		release, err := q.Scratch("a", testQuota)
		if _, other := q.Scratch("b", testQuota); err != nil || other != nil {
			t.Fatal(err, other)
		}
		if _, err := q.Scratch("a", 1); err == nil {
			t.Error("a disk beyond the quota was allowed")
		}
		release()
		if _, err := q.Scratch("a", testQuota); err != nil {
			t.Error(err)
		}
	})
}

func TestAcceptedWorkWaitsAndThenStops(t *testing.T) {
	run(t, func(t *testing.T, f *fixture, q *Quotas) {
		for _, percent := range []uint64{140, 160, 210} {
			time.Sleep(2 * maxAge)
			f.sizes["queue/shop/q"] = testQuota / 100 * percent
			q.Account("shop")
			time.Sleep(maxAge / 2)
			_, full := q.Account("shop")
			_, err := q.Room(t.Context(), "shop", 0)
			if full != (percent > 150) || errors.Is(err, events.ErrQuota) != full || errors.Is(err, events.ErrOverdrawn) != (percent > 200) {
				t.Errorf("at %d%%: full is %t, and the error %v", percent, full, err)
			}
		}
	})
}
