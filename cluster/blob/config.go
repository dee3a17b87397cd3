package blob

import (
	"context"
	"io"
	"iter"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/internal/errdefs"
)

const (
	// ownerCount is the number of replicas that repair maintains.
	ownerCount = 3
	// durableCount is the number of replicas that Put waits for at least, enough to survive one
	// immediate failure.
	durableCount = 2
)

// Transport calls the stores on other nodes. Its methods must honor ctx and map remote
// failures to this package's sentinel errors.
type Transport interface {
	// Has reports, for each digest, whether node has it.
	Has(ctx context.Context, node string, digests []Digest) ([]bool, error)
	// Get opens d at offset, and returns the blob's size. It buffers at most ReadWindow bytes. The end of ctx ends a Read.
	Get(ctx context.Context, node string, d Digest, offset int64) (_ io.ReadCloser, size int64, err error)
	// Copy has node read d from another node, and returns once it is durable there. Meanwhile it calls
	// progress with the bytes that have arrived.
	Copy(ctx context.Context, node string, d Digest, from string, progress func(arrived int64)) error
	// Find, List and Fetch call [Store.ServeFind], [Store.ServeList] and [Store.ServeFetch] on node.
	Find(ctx context.Context, node string, d Digest) (Holding, error)
	List(ctx context.Context, node string, shard int) (Inventory, error)
	Fetch(ctx context.Context, node string, digests []Digest) (Fetched, error)
}

// Member is what a store knows about a node.
type Member struct {
	// Alive means that the node is believed to be up, and Since is when that last changed. A
	// wrong belief costs time but not data.
	Alive bool
	Since time.Time
	// Leaving means that the node is being deleted. It gets no new replicas.
	Leaving bool
	Zone    string
}

// Config configures a Store. DefaultConfig sets all but the required fields.
type Config struct {
	// Dir is the store's directory. It is created with mode 0700 if necessary.
	// Required.
	Dir string

	// Self is this node's ID, as it appears in Owners. Required.
	Self string

	// CacheOnly means that this node is not in Owners, and that no replica on its disk counts.
	// It needs Keep and CacheMax.
	CacheOnly bool

	// Transport reaches the other nodes. Required.
	Transport Transport

	// Owners returns all members that store blobs, in preference order for d; the first three
	// that are not leaving own it. It must not block. See Rank. Required.
	Owners func(d Digest) []string

	// Member describes a node, and must not block. Required.
	Member func(node string) Member
	// Voters returns the number of Raft's voters. Put waits for as many replicas as their
	// majority has, but for two or three. It must not block.
	Voters func() int
	// Sync blocks until Owners includes every node that has joined. A blob counts as lost only
	// after it has succeeded.
	Sync func(context.Context) error
	// Quorum returns an error if the cluster cannot commit, so that a write which stands still should give up. It may block.
	Quorum func(context.Context) error
	// Nodes returns all nodes, also those with CacheOnly. It must not block. Nil means that no cache serves another.
	Nodes func() []string
	// Distance returns the round trip to a node that has just answered, without any queue. Nodes needs it.
	Distance func(node string) time.Duration
	// Slack returns how much longer a node may take to respond, because its link is full. Nil means no longer.
	Slack func(node string) time.Duration

	// Referenced yields every digest that the cluster references, and whether that reference is [Transient].
	// It may query other nodes. It must return an error if the result could be stale, which prevents any
	// deletion. Required.
	Referenced func(context.Context) (iter.Seq2[Digest, bool], error)

	// Everywhere yields digests that stay cached on every node that has them, so that
	// code keeps running when peers are unreachable. Other extra replicas are deleted
	// once all owners have theirs. Nil keeps all replicas.
	Everywhere func() iter.Seq[Digest]

	// Remote connects to the remote store. It is called for each operation, while UsesRemote
	// returns true. Nil keeps blobs on the nodes, and then the next two fields are unused.
	Remote func(context.Context) (Remote, error)
	// UsesRemote reports whether the cluster has a remote store. It must not block.
	UsesRemote func() bool
	// MayCollect runs before each collection in the remote store. An error cancels it. Optional.
	MayCollect func(context.Context, Remote) error
	// Keep yields the digests that are never evicted from the cache.
	Keep func() iter.Seq[Digest]
	// CacheMax is the cache's size in bytes. Transfers in progress, Keep and blobs that await
	// migration can exceed it.
	CacheMax int64

	// Logger logs quarantines, repairs and deletions.
	Logger zerolog.Logger

	// Registerer registers the metrics. It may be nil.
	Registerer prometheus.Registerer

	// FS is the file system. Nil means the real one. Tests use it to inject faults.
	FS FS

	// StallTimeout is how long a transfer may make no progress, and a question to another node may take.
	// A hung node delays a read by this long. Default 20s.
	StallTimeout time.Duration

	// SizeMax is the maximum blob size. Default 4 GiB.
	SizeMax int64

	// FreeMin is the disk space to leave free, mainly for the Raft log. 0 lets blobs
	// fill the disk. Default 64 MiB.
	FreeMin int64

	// Watermark is the free space that new blobs must leave, unlike fetches and repairs.
	// Below twice this value the disk counts as low, and unreferenced blobs are deleted
	// within seconds. Default 0.
	Watermark int64

	// Reserved, if set, returns a higher watermark while something else needs more space. It must not block.
	Reserved func() int64

	// ReplaceAfter is how long an owner must be unreachable before it is replaced. A
	// low value causes copying on every reboot. Default 30s.
	ReplaceAfter time.Duration

	// RepairEvery is the interval between counts while nothing needs repair. It grows with the
	// time that a count takes. Default 10s.
	RepairEvery time.Duration

	// GCAfter is how long an unreferenced blob is kept at most. Only a pin protects one
	// until its reference is committed. Default 24h.
	GCAfter time.Duration

	// ScrubEvery is the interval between scrubs. Default 24h.
	ScrubEvery time.Duration

	// ScrubRate limits a scrub's reads, in bytes per second. Default 16 MiB.
	ScrubRate int64
}

// DefaultConfig returns the defaults; the required fields are still empty.
func DefaultConfig() Config {
	return Config{
		Quorum:       func(context.Context) error { return nil },
		Voters:       func() int { return 1 },
		Sync:         func(context.Context) error { return nil },
		Logger:       zerolog.Nop(),
		StallTimeout: 20 * time.Second,
		SizeMax:      4 << 30,
		FreeMin:      64 << 20,
		ReplaceAfter: 30 * time.Second,
		RepairEvery:  10 * time.Second,
		GCAfter:      24 * time.Hour,
		ScrubEvery:   24 * time.Hour,
		ScrubRate:    16 << 20,
	}
}

// Validate reports every field that is missing or out of range.
func (c *Config) Validate() error {
	var errs errdefs.Problems
	errs.Check(c.Dir != "", "Dir: empty")
	errs.Check(c.Self != "", "Self: empty")
	errs.Check(c.Transport != nil, "Transport: missing")
	errs.Check(c.Owners != nil, "Owners: missing")
	errs.Check(c.Member != nil, "Member: missing")
	errs.Check(c.Referenced != nil, "Referenced: missing")
	hasCache := c.Keep != nil && c.CacheMax > 0
	errs.Check(c.Remote == nil || c.UsesRemote != nil && hasCache, "Remote: needs UsesRemote, Keep and CacheMax")
	errs.Check(!c.CacheOnly || hasCache, "CacheOnly: needs Keep and CacheMax")
	errs.Check(c.SizeMax > 0, "SizeMax: %d is not positive", c.SizeMax)
	errs.Check(c.FreeMin >= 0, "FreeMin: %d is negative", c.FreeMin)
	errs.Check(c.ScrubRate > 0, "ScrubRate: %d is not positive", c.ScrubRate)
	for name, d := range map[string]time.Duration{
		"StallTimeout": c.StallTimeout, "ReplaceAfter": c.ReplaceAfter, "RepairEvery": c.RepairEvery,
		"GCAfter": c.GCAfter, "ScrubEvery": c.ScrubEvery,
	} {
		errs.Check(d > 0, "%s: %v is not positive", name, d)
	}
	return errs.Err()
}
