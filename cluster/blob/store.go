package blob

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/internal/throughput"
	"github.com/covey-dev/covey/internal/wake"
)

// Directories under Config.Dir.
const (
	objectsDir    = "objects"    // blobs, sharded into 256 directories by first byte
	stagingDir    = "staging"    // files being written; emptied by Open
	quarantineDir = "quarantine" // corrupt files, kept for inspection
)

// Store holds one node's blobs. It is safe for concurrent use and serves requests from
// Open until Close. Run adds background maintenance.
type Store struct {
	cfg     Config
	fs      FS
	log     zerolog.Logger
	metrics *metrics
	flights flights
	wake    chan struct{}
	// epoch starts at a random value, and changes with each replica that turns out to be gone.
	epoch atomic.Uint64
	// shards marks the directories that this process has made durable.
	shards [shardCount]atomic.Bool
	// reads has the rates from other nodes, sends those to them, and relays those at which they have got this node's writes from each other.
	reads, sends, relays throughput.Table
	// These hold a value for each write that is replicating.
	largeTurns, smallTurns chan struct{}
	receiving              receiveSlots
	// arrivals holds the blobs that this node is getting, and inMemory those that it writes without a disk.
	arrivals registry[*arrival]
	inMemory registry[[]byte]
	// late counts the writes that have returned but are still making a replica.
	late atomic.Int64
	// counting has capacity 1 and serializes censuses. census is the last one.
	counting chan struct{}
	census   atomic.Pointer[census]
	// large means that the last listing had too many references to repeat it for every caller.
	large atomic.Bool

	// room is how many more bytes may be cached before the next eviction.
	room atomic.Int64
	// evicting serializes evictions.
	evicting sync.Mutex
	// collecting serializes remote collections and guards garbage, which records when each
	// remote copy was first found to be garbage, and collected, the end of the last listing.
	collecting sync.Mutex
	garbage    map[copyID]time.Time
	collected  time.Time

	// muchGarbage is the constant of the same name. Tests lower it.
	muchGarbage int64

	mu       sync.Mutex
	turnover turnover
	// held counts the calls that are about to open each blob.
	held map[Digest]int
	// migrateErr and uploadErr are the results of the last migration and the last upload.
	migrateErr, uploadErr error
	uploadTime            time.Time
	// entries holds every blob in objectsDir.
	entries map[Digest]*entry
	// repairs holds the work that this node hands out, by the node that does it.
	repairs map[string]*repair
	// pins counts the local reads and writes that rely on each blob. leases holds
	// the time at which another node last relied on it.
	pins   map[Digest]int
	leases map[Digest]time.Time
	// unleased holds the pins that other nodes have not been told about.
	unleased map[Digest]bool
	// sentTo holds the other nodes that have acknowledged each pinned blob.
	sentTo map[Digest][]string
	// uploaded holds when each pinned blob was last written to the remote store.
	uploaded map[Digest]time.Time
	closed   bool
	// started is when Open found blobs, whose leases were lost in the restart.
	started time.Time
}

// entry is one local blob. Store.mu guards it.
type entry struct {
	size int64
	// sums is nil until this process has hashed the file.
	sums atomic.Pointer[checksums]
	// unreferenced is when a collection first found no reference to the blob, or zero.
	unreferenced time.Time
	// remote is set once this process has seen the blob in the remote store.
	remote bool
	// stored is when the file was written.
	stored time.Time
	// checked is when this process last wrote or read the whole file.
	checked time.Time
	// used is the time of the last use, in Unix nanoseconds.
	used int64
}

// Open creates the store's directories, deletes partial files left by a crash, and
// indexes the existing blobs. They are verified on first use.
func Open(cfg Config) (*Store, error) {
	if cfg.FS == nil {
		cfg.FS = Disk{}
	}
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("configure blob store: %w", err)
	}
	s := &Store{
		cfg:      cfg,
		fs:       cfg.FS,
		log:      cfg.Logger.With().Str("component", "blob").Logger(),
		wake:     make(chan struct{}, 1),
		entries:  map[Digest]*entry{},
		repairs:  map[string]*repair{},
		counting: make(chan struct{}, 1),
		held:     map[Digest]int{},
		pins:     map[Digest]int{},
		unleased: map[Digest]bool{},
		sentTo:   map[Digest][]string{},
		uploaded: map[Digest]time.Time{},
		leases:   map[Digest]time.Time{},
	}
	s.muchGarbage = muchGarbage
	s.flights.init()
	s.largeTurns = make(chan struct{}, largeTurns)
	s.smallTurns = make(chan struct{}, smallTurns)
	s.epoch.Store(rand.Uint64())
	if err := s.makeDirs(); err != nil {
		return nil, fmt.Errorf("open blob store: %w", err)
	}
	if err := errors.Join(s.sweep(), s.index()); err != nil {
		return nil, fmt.Errorf("open blob store: %w", err)
	}
	var err error
	if s.metrics, err = newMetrics(cfg.Registerer, s); err != nil {
		return nil, fmt.Errorf("open blob store: %w", err)
	}
	return s, nil
}

func (s *Store) makeDirs() error {
	for _, dir := range []string{objectsDir, stagingDir, quarantineDir} {
		if err := s.fs.MkdirAll(s.dir(dir)); err != nil {
			return err
		}
	}
	return s.fs.SyncDir(s.cfg.Dir)
}

// Close cancels transfers. Files returned by Open remain
// valid. Close is idempotent.
func (s *Store) Close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()

	s.flights.close()
}

// Run collects and scrubs until ctx is done, then closes the store. See also [Store.Repair].
func (s *Store) Run(ctx context.Context) error {
	var tasks sync.WaitGroup
	tasks.Go(func() { s.collectLoop(ctx) })
	tasks.Go(func() { s.scrubLoop(ctx) })
	tasks.Go(func() { s.renewLoop(ctx) })
	tasks.Go(func() { s.migrateLoop(ctx) })
	tasks.Wait()
	s.Close()
	return nil
}

// sweep removes staging files left by a previous process.
func (s *Store) sweep() error {
	left, err := s.fs.ReadDir(s.dir(stagingDir))
	if err != nil {
		return err
	}
	for _, file := range left {
		if err := s.fs.Remove(filepath.Join(s.dir(stagingDir), file.Name())); err != nil {
			return err
		}
	}
	return nil
}

// index adds an entry for every validly named blob file.
func (s *Store) index() error {
	shards, err := s.fs.ReadDir(s.dir(objectsDir))
	if err != nil {
		return err
	}
	for _, shard := range shards {
		files, err := s.fs.ReadDir(filepath.Join(s.dir(objectsDir), shard.Name()))
		if err != nil {
			return err
		}
		for _, file := range files {
			d, ok := parseHex(file.Name())
			info, err := file.Info()
			foreign := !ok || err != nil || !info.Mode().IsRegular()
			if foreign || filepath.Dir(s.path(d)) != filepath.Join(s.dir(objectsDir), shard.Name()) {
				s.log.Warn().Str("file", file.Name()).Msg("ignoring unexpected file in blob store")
				continue
			}
			s.entries[d] = &entry{size: info.Size(), stored: info.ModTime(), used: info.ModTime().UnixNano()}
			s.started = time.Now()
			s.turnover.add(info.Size(), s.started)
		}
	}
	return nil
}

// Wake makes Repair count again. Call it when the members change.
func (s *Store) Wake() { wake.Up(s.wake) }

// Len returns the number of blobs on this node and the sum of their sizes.
func (s *Store) Len() (count int, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.entries {
		bytes += e.size
	}
	return len(s.entries), bytes
}

// digests returns the local blobs that match, in random order. It calls match under the mutex.
func (s *Store) digests(match func(Digest, *entry) bool) (found []Digest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for d, e := range s.entries {
		if match(d, e) {
			found = append(found, d)
		}
	}
	return found
}

func (s *Store) dir(name string) string { return filepath.Join(s.cfg.Dir, name) }

// path returns d's file name. Sharding keeps directories small.
func (s *Store) path(d Digest) string {
	name := d.hex()
	return filepath.Join(s.cfg.Dir, objectsDir, name[:2], name)
}

// metrics holds the store's counters. They work even if not registered.
type metrics struct {
	puts, sent, received, fetches    prometheus.Counter
	repaired, collected, quarantined prometheus.Counter

	uploaded, downloaded, evicted, remoteErrors, remoteCollected prometheus.Counter
}

func newMetrics(reg prometheus.Registerer, s *Store) (*metrics, error) {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Namespace: "covey", Subsystem: "blob", Name: name, Help: help})
	}
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "covey", Subsystem: "blob", Name: name, Help: help}, value)
	}
	m := &metrics{
		puts:        counter("puts_total", "Blobs put through this node."),
		sent:        counter("sent_bytes_total", "Bytes of blobs sent to other nodes."),
		received:    counter("received_bytes_total", "Bytes of the replicas that other nodes have written here."),
		fetches:     counter("fetches_total", "Blobs fetched from other nodes."),
		repaired:    counter("repaired_total", "Missing blobs that this node fetched as an owner."),
		collected:   counter("collected_total", "Blobs deleted because they were unreferenced."),
		quarantined: counter("quarantined_total", "Blobs quarantined because they did not match their digest."),

		uploaded:        counter("store_uploaded_bytes_total", "Bytes of blobs written to the S3 store."),
		downloaded:      counter("store_downloaded_bytes_total", "Bytes of blobs read from the S3 store, after cache misses."),
		remoteErrors:    counter("store_errors_total", "Operations on the S3 store that failed or returned damaged data."),
		remoteCollected: counter("store_collected_total", "Objects that this node deleted from the S3 store as garbage."),
		evicted:         counter("evicted_total", "Blobs evicted from this node's cache."),
	}
	if reg == nil {
		return m, nil
	}
	var errs []error
	for _, c := range []prometheus.Collector{
		m.puts, m.sent, m.received, m.fetches, m.repaired, m.collected, m.quarantined,
		m.uploaded, m.downloaded, m.remoteErrors, m.remoteCollected, m.evicted,
		gauge("store_pending_bytes", "Bytes of the blobs on this node that await migration to the S3 store.", func() float64 { return float64(s.Usage().PendingBytes) }),
		gauge("count", "Blobs on this node.", func() float64 { n, _ := s.Len(); return float64(n) }),
		gauge("bytes", "Bytes of the blobs on this node.", func() float64 { _, n := s.Len(); return float64(n) }),
	} {
		errs = append(errs, reg.Register(c))
	}
	return m, errors.Join(errs...)
}
