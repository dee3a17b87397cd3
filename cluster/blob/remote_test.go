package blob

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/covey-dev/covey/test/testenv"
)

// bucket is a Remote in memory.
type bucket struct {
	mu      sync.Mutex
	objects map[string][]byte
	puts    int
	// before may delay or fail a request. For "list" it runs after each object.
	before func(verb string) error
}

func (b *bucket) Put(_ context.Context, name string, r io.ReaderAt, size int64, _ [32]byte) error {
	if err := b.before("put"); err != nil {
		return err
	}
	data, err := io.ReadAll(io.NewSectionReader(r, 0, size))
	b.mu.Lock()
	defer b.mu.Unlock()
	b.objects[name] = data
	b.puts++
	return err
}

func (b *bucket) Get(_ context.Context, name string) (io.ReadCloser, int64, error) {
	data, ok := b.snapshot()[name]
	if !ok {
		return nil, 0, fs.ErrNotExist
	}
	return io.NopCloser(bytes.NewReader(data)), int64(len(data)), b.before("get")
}

func (b *bucket) List(_ context.Context, prefix string, visit func(string, int64) bool) error {
	objects := b.snapshot()
	for _, name := range slices.Sorted(maps.Keys(objects)) {
		if strings.HasPrefix(name, prefix) && !visit(name, int64(len(objects[name]))) {
			break
		} else if err := b.before("list"); err != nil {
			return err
		}
	}
	return nil
}

func (b *bucket) Delete(_ context.Context, name string) error {
	err := b.before("delete")
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.objects, name)
	return err
}

func (b *bucket) snapshot() map[string][]byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.objects)
}

func (b *bucket) fail(verbs ...string) {
	b.before = func(verb string) error {
		if slices.Contains(verbs, verb) {
			return errDown
		}
		return nil
	}
}

const cacheMax = 10_000

// use restarts a node with b as its remote store.
func (b *bucket) use(c *cluster, node string, keep ...Digest) *Store {
	return c.open(node, func(cfg *Config) {
		cfg.Remote = func(context.Context) (Remote, error) { return b, nil }
		cfg.UsesRemote, cfg.CacheMax = func() bool { return true }, cacheMax
		cfg.Keep = func() iter.Seq[Digest] { return slices.Values(keep) }
	})
}

func newBucket() *bucket {
	b := &bucket{objects: map[string][]byte{}}
	b.fail()
	return b
}

func mustCollect(t *testing.T, s *Store, want int) {
	t.Helper()
	if n, err := s.CollectRemote(t.Context(), time.Hour); n != want || err != nil {
		t.Fatalf("collected %d, %v; want %d", n, err, want)
	}
}

// pass lets fake time pass.
func pass(d time.Duration) { time.Sleep(d) }

func TestCacheEvictsTheLeastRecentlyUsed(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		code, hot, huge := content(100, 1000), content(101, 1000), content(102, 3*cacheMax)
		s := newBucket().use(newCluster(t, "a"), "a", Sum(code))
		mustPut(t, s, code)
		mustPut(t, s, hot)
		for i := range uint64(50) {
			pass(time.Second)
			mustRead(t, s, Sum(hot), hot)
			s.Pin(mustPut(t, s, content(i, 1000))) // as the pieces of a large object are
			if _, size := s.Len(); size > cacheMax || !s.present(Sum(code)) || !s.present(Sum(hot)) {
				t.Fatalf("%d bytes cached, code %v, hot %v", size, s.present(Sum(code)), s.present(Sum(hot)))
			}
		}
		mustPut(t, s, huge)
		for i := range uint64(50) {
			r, err := s.Stream(t.Context(), Sum(content(i, 1000)), 10)
			if err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(r); errors.Join(err, r.Close()) != nil || !bytes.Equal(got, content(i, 1000)[10:]) {
				t.Fatalf("blob %d: read %d bytes, %v", i, len(got), err)
			}
		}
		mustRead(t, s, Sum(huge), huge)
	})
}

func TestMigrationResumesAndNeverEvictsTheOnlyCopy(t *testing.T) {
	t.Parallel()
	const blobs = listAllAbove + 10
	c, b := newCluster(t, "a"), newBucket()
	for i := range uint64(blobs) {
		mustPut(t, c.stores["a"], content(i, 1000))
	}
	allowed := make(chan error, 5) // the uploads before the outage
	b.before = func(verb string) error {
		if verb != "put" {
			return nil
		}
		select {
		case allowed <- nil:
			return nil
		default:
			return errDown
		}
	}
	s := b.use(c, "a")
	if err := s.Migrate(t.Context()); !errors.Is(err, errDown) || s.Usage().Pending != blobs-5 || s.Usage().Bytes != (blobs-5)*1000 {
		t.Fatalf("%v, %+v", err, s.Usage())
	}
	b.fail()
	for range 2 {
		s = b.use(c, "a")
		if err := s.Migrate(t.Context()); err != nil || s.Usage().Pending != 0 || s.Usage().Bytes > cacheMax || b.puts != blobs {
			t.Fatalf("%v, %+v, %d uploads", err, s.Usage(), b.puts)
		}
	}
	for i := range uint64(blobs) {
		mustRead(t, s, Sum(content(i, 1000)), content(i, 1000))
	}
}

func TestOutageFailsWritesAndServesCaches(t *testing.T) {
	t.Parallel()
	c, b, data := newCluster(t, "a", "b"), newBucket(), content(1, 500)
	first, second := b.use(c, "a"), b.use(c, "b")
	d := mustPut(t, first, data)
	b.fail("put", "get", "list")
	for _, data := range [][]byte{data, content(2, 500)} {
		_, _, err := first.Put(t.Context(), bytes.NewReader(data))
		if _, ok := errors.AsType[*RemoteError](err); !ok || first.Usage().Err == nil || first.Usage().Bytes != 500 || c.staged("a") != 0 {
			t.Fatalf("%v, %+v", err, first.Usage())
		}
	}
	mustRead(t, second, d, data)
}

func TestDamagedRemoteCopyIsNeverServed(t *testing.T) {
	t.Parallel()
	c, b, data := newCluster(t, "a", "b"), newBucket(), content(1, 500)
	first, second := b.use(c, "a"), b.use(c, "b")
	d := mustPut(t, first, data)
	for _, stored := range b.objects {
		stored[499] ^= 1
	}
	c.setDown(true, "a")
	if _, err := second.Stream(t.Context(), d, 0); err == nil || !strings.Contains(err.Error(), "is damaged in the blob store") {
		t.Fatal(err)
	}
	if _, err := second.Open(t.Context(), Digest{}); err == nil || !strings.Contains(err.Error(), "is missing from the blob store") {
		t.Fatal(err)
	}
	c.setDown(false, "a")
	mustRead(t, second, d, data) // from the other cache, which also repairs the store
	mustRead(t, b.use(newCluster(t, "c"), "c"), d, data)
}

func TestRemoteCollectionDeletesOnlyLastingGarbage(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c, b := newCluster(t, "a"), newBucket()
		s := b.use(c, "a")
		live, dead, leased := mustPut(t, s, content(1, 9)), mustPut(t, s, content(2, 9)), mustPut(t, s, content(3, 9))
		mustPut(t, s, content(1, 9))
		c.reference(live)
		b.objects[remoteDir+"backup"], b.objects[remoteDir+dead.hex()] = nil, nil
		mustCollect(t, s, 0)
		pass(time.Hour - time.Second)
		mustCollect(t, s, 0)
		pass(time.Second)

		b.fail("list")
		_, partial := s.CollectRemote(t.Context(), time.Hour)
		b.before = func(string) error { c.stale = true; return nil }
		_, stale := s.CollectRemote(t.Context(), time.Hour)
		if partial == nil || stale == nil || len(b.objects) != 6 {
			t.Fatalf("%v, %v, %d objects", partial, stale, len(b.objects))
		}
		b.fail()
		c.stale = false
		s.ServeHas([]Digest{leased})
		mustCollect(t, s, 2) // the dead blob, and one copy of the live one
		pass(leaseTime)
		mustCollect(t, s, 0) // the lease has restarted its grace period
		pass(time.Hour)
		mustCollect(t, s, 1)
		if len(b.objects) != 3 {
			t.Fatal(slices.Collect(maps.Keys(b.objects)))
		}
		mustRead(t, b.use(newCluster(t, "b"), "b"), live, content(1, 9))
	})
}

func TestRemoteCollectionCannotHitAConcurrentPut(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c, b, data := newCluster(t, "a", "b"), newBucket(), content(1, 9)
		collector, writer := b.use(c, "a"), b.use(c, "b")
		d := mustPut(t, writer, data)
		mustCollect(t, collector, 0)
		pass(time.Hour)
		b.before = func(verb string) error {
			if verb == "delete" { // the collector has decided, and its request is on its way
				_, _, err := writer.Put(t.Context(), bytes.NewReader(data))
				c.reference(d)
				return err
			}
			return nil
		}
		mustCollect(t, collector, 1)
		mustRead(t, b.use(newCluster(t, "c"), "c"), d, data)
	})
}

func TestRemoteCollectionForgetsGarbageAfterAGap(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		s := newBucket().use(newCluster(t, "a"), "a")
		mustPut(t, s, content(1, 9))
		mustCollect(t, s, 0)
		pass(2 * time.Hour) // another node collects, and the blob may be in use until the last moment
		mustCollect(t, s, 0)
		pass(time.Hour)
		mustCollect(t, s, 1)
	})
}

func TestCachedGarbageThatIsReferencedAgainIsUploadedAgain(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c, b, data := newCluster(t, "a", "b"), newBucket(), content(1, 9)
		collector, cache := b.use(c, "a"), b.use(c, "b")
		d := mustPut(t, cache, data)
		mustCollect(t, collector, 0)
		pass(time.Hour)
		mustCollect(t, collector, 1)
		_, before := cache.Collect(t.Context())
		c.reference(d)
		_, after := cache.Collect(t.Context())
		if err := errors.Join(before, after, cache.Migrate(t.Context())); err != nil {
			t.Fatal(err)
		}
		mustRead(t, b.use(newCluster(t, "c"), "c"), d, data)
	})
}

func TestWriteThatOutlastsItsRemoteCopyIsOrphaned(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c, b := newCluster(t, "a", "b"), newBucket()
		stores := map[string]*Store{"a": b.use(c, "a"), "b": b.use(c, "b")}
		collector := stores[stores["a"].collector()]
		delete(stores, collector.cfg.Self)
		writer := slices.Collect(maps.Values(stores))[0] // it does not run, so it renews no lease
		put := func(seed uint64) Digest {
			d, _, err := writer.PutPinned(t.Context(), bytes.NewReader(content(seed, 9)))
			if err != nil {
				t.Fatal(err)
			}
			return d
		}
		lost, asked := put(1), put(2)
		mustCollect(t, collector, 0)
		b.fail("list")
		if isOrphaned(t, writer, lost) {
			t.Error("a new upload is orphaned")
		}
		pass(writer.cfg.GCAfter)
		if _, err := writer.Orphaned(t.Context(), asked); err == nil {
			t.Error("an old upload passed without a listing")
		}
		b.fail()
		if n, err := collector.CollectRemote(t.Context(), writer.cfg.GCAfter); n != 1 || err != nil {
			t.Fatalf("collected %d, %v; the question should have leased one of two", n, err)
		}
		if !writer.Uploading() || !isOrphaned(t, writer, lost) || isOrphaned(t, writer, asked) {
			t.Error("the wrong write could be committed")
		}
		writer.Unpin(lost)
		writer.Unpin(asked)
		if writer.Uploading() {
			t.Error("the store remembers a finished write")
		}
	})
}

func TestSlowRemoteCollectionSparesAWriteThatCommitsMeanwhile(t *testing.T) {
	t.Parallel()
	for name, blobs := range map[string]int{"next in line": remoteConcurrency + 1, "after its lease": 3 * remoteConcurrency} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testenv.FakeTime(t, func(t *testing.T) {
				c, b := newCluster(t, "a"), newBucket()
				s := b.use(c, "a")
				for i := range uint64(blobs) {
					mustPut(t, s, content(i, 9))
				}
				last, _, _ := parseCopy(slices.Max(slices.Collect(maps.Keys(b.objects))))
				mustCollect(t, s, 0)
				pass(time.Hour)
				commit := sync.OnceFunc(func() {
					s.ServeHas([]Digest{last})
					c.reference(last)
				})
				b.before = func(verb string) error {
					if verb == "delete" {
						pass(time.Second)
						commit()
						pass(2 * leaseTime)
					}
					return nil
				}
				mustCollect(t, s, blobs-1)
			})
		})
	}
}

func TestLongWriteKeepsItsRemoteCopyThroughALapseOfItsLease(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		c, b := newCluster(t, "a"), newBucket()
		s := b.use(c, "a")
		d := mustPut(t, s, content(1, 9))
		for range 3 {
			s.ServeHas([]Digest{d})
			mustCollect(t, s, 0)
			pass(time.Hour)
		}
		mustCollect(t, s, 0) // the writer is cut off
		pass(time.Hour)
		mustCollect(t, s, 1)
	})
}
