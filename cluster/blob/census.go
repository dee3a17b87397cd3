package blob

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/internal/rpcwait"
)

const (
	// shardCount is the number of directories, one for each first byte of a digest.
	shardCount = 256
	// listPage is the number of digests after which an inventory's page ends with its shard.
	listPage = 30_000
	// probeTimeout is how long a census waits for a node to respond at all, if its link is not full.
	probeTimeout = 3 * time.Second
	// inventoryTimeout is how long one node can hold up a census, and with it all repair. A million digests take that long at 0.5 Mbit/s.
	inventoryTimeout = 10 * time.Minute
	// cheapCensus is the number of blobs up to which every caller gets a new census.
	cheapCensus = 10_000
	// remoteCensusAge is how long a large census lasts that found everything in the remote store, whose
	// listings cost money.
	remoteCensusAge = time.Hour
	// absentMax limits the digests that a census names.
	absentMax = 100_000
)

// Inventory is a page of the blobs on one node's disk.
type Inventory struct {
	Digests []Digest
	// Next is the shard of the next page, or 256 after the last.
	Next int
	// Epoch changes when the node restarts or loses a replica.
	Epoch uint64
	// Full means that the node has no room for more replicas.
	Full bool
}

// ServeList is the server side of Transport.List. It reads the directories from the given shard
// on, so it omits files that were deleted behind the store's back.
func (s *Store) ServeList(shard int) Inventory {
	inv := Inventory{Next: max(shard, 0), Epoch: s.epoch.Load(), Full: s.full()}
	for ; inv.Next < shardCount && len(inv.Digests) < listPage; inv.Next++ {
		files, err := s.fs.ReadDir(filepath.Dir(s.path(Digest{byte(inv.Next)})))
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // one bad directory must not hide the others
			inShard := s.digests(func(d Digest, _ *entry) bool { return int(d[0]) == inv.Next })
			inv.Digests = append(inv.Digests, slices.DeleteFunc(inShard, func(d Digest) bool { return !s.onDisk(d) })...)
			continue
		}
		for _, file := range files {
			if d, ok := parseHex(file.Name()); ok && s.present(d) {
				inv.Digests = append(inv.Digests, d)
			}
		}
	}
	return inv
}

// Census counts the replicas of the referenced blobs on the nodes that respond.
type Census struct {
	// Blobs counts them all, and Wanted is the number of replicas that each should have.
	Blobs, Wanted int
	// Transient counts those that need one fewer, because they live for one call.
	Transient int `json:",omitempty"`
	// Short counts those that have some replicas but too few. Lasting is how many of them the
	// census before this one found too; the others may be writes in progress.
	Short, Lasting int
	// Unavailable and Lost count those that have none. They are lost if every member has said so.
	Unavailable, Lost int
	// Absent has the first 100,000 of these, in order.
	Absent []Digest `json:",omitempty"`
	// Tolerance is how many more nodes may fail without a loss, including the blobs that were
	// written since. ZoneMayFail means that no blob is in only one zone.
	Tolerance   int
	ZoneMayFail bool
	// Stranded counts, for each leaving node that responded, its blobs that have too few replicas
	// on the nodes that stay.
	Stranded map[string]int `json:",omitempty"`
	// Heirs lists the nodes that will have the only replica of a blob once those have left.
	Heirs []string `json:",omitempty"`
	// Unreachable lists the members that did not respond, and Full those that take no replicas.
	Unreachable, Full []string `json:",omitempty"`
	// Outdated means that nodes have changed since, and that a new census is under way.
	Outdated bool
	// Copied counts the replicas that repair has made since nothing was short. Failure is why
	// it still fails on the node Failing, if it does.
	Copied           int
	Failing, Failure string `json:",omitempty"`
}

// census is a Census with what repair needs.
type census struct {
	Census
	begun  time.Time
	took   time.Duration
	roster roster
	// settled means that the remote store has every blob.
	settled bool
	// short holds some of the short blobs, and unreachable the time since which each node is.
	short       map[Digest]bool
	unreachable map[string]time.Time
	// work holds the blobs that each node should fetch, by their number of replicas.
	work map[string]*[ownerCount + 1][]Digest
}

// roster is everything besides writes that a census depends on.
type roster struct {
	nodes   map[string]presence
	durable int
	remote  bool
}

// presence is a member's state.
type presence struct {
	Member
	responds, full bool
	epoch          uint64
}

// Census returns the state of the replicas. Unless fresh is set, a large cluster gets the last
// census, provided that no node has changed: later writes are durable by themselves. It blocks
// while it asks the nodes, and fails if it cannot list the references or the remote store.
func (s *Store) Census(ctx context.Context, fresh bool) (_ Census, err error) {
	c := s.census.Load()
	s.mu.Lock()
	large := s.large.Load() || len(s.entries) > cheapCensus
	s.mu.Unlock()
	stale := c != nil && c.settled && time.Since(c.begun) > s.cfg.RepairEvery
	switch {
	case !fresh && c == nil && large:
		return Census{Outdated: true}, nil
	case !fresh && !large && stale:
		if again, err := s.count(ctx); err == nil { // an outage of the remote store loses nothing
			c = again
			s.Wake()
		}
	case fresh, c == nil, !large && !c.settled:
		if c, err = s.count(ctx); err != nil {
			return Census{}, err
		} else if len(c.work) > 0 {
			s.Wake()
		}
	case !c.settled:
		if now := s.roster(ctx); !maps.Equal(now.nodes, c.roster.nodes) || now.durable != c.roster.durable || now.remote != c.roster.remote {
			s.Wake()
			c = new(*c)
			c.Outdated = true
			c.Tolerance = 0
			c.ZoneMayFail = false
		}
	}
	return s.withProgress(c.Census), nil
}

// LastCensus returns the last census that this node took, without blocking.
func (s *Store) LastCensus() (_ Census, ok bool) {
	if c := s.census.Load(); c != nil {
		return c.Census, true
	}
	return Census{}, false
}

// roster probes the members that are believed to be up.
func (s *Store) roster(ctx context.Context) roster {
	members := s.cfg.Owners(Digest{}) // every ring contains all members
	found := make([]presence, len(members))
	var probes sync.WaitGroup
	for i, node := range members {
		found[i].Member = s.cfg.Member(node)
		if s.liveRank(node) == 0 {
			probes.Go(func() {
				inv, err := s.probe(ctx, node)
				found[i].responds = err == nil
				found[i].epoch = inv.Epoch
				found[i].full = inv.Full
			})
		}
	}
	probes.Wait()
	r := roster{nodes: map[string]presence{}, durable: s.durable(len(s.staying(Digest{}))), remote: s.usesRemote()}
	for i, node := range members {
		r.nodes[node] = found[i]
	}
	return r
}

// probe returns an empty page of a node's inventory. It leaves half of ctx's time for the census.
func (s *Store) probe(ctx context.Context, node string) (Inventory, error) {
	timeout := probeTimeout
	if s.cfg.Slack != nil {
		timeout += s.cfg.Slack(node)
	}
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return s.list(ctx, node, shardCount)
}

func (s *Store) list(ctx context.Context, node string, shard int) (Inventory, error) {
	if node == s.cfg.Self {
		return s.ServeList(shard), nil
	}
	ctx, cancel := rpcwait.WithTimeout(ctx, s.cfg.StallTimeout, nil)
	defer cancel()
	inv, err := s.cfg.Transport.List(ctx, node, shard)
	if err == nil && inv.Next <= shard && shard < shardCount {
		return Inventory{}, fmt.Errorf("node %s does not advance in its list of blobs", node)
	}
	return inv, err
}

// count returns a census that began after the call. Concurrent callers share one.
func (s *Store) count(ctx context.Context) (*census, error) {
	asked := time.Now()
	select {
	case s.counting <- struct{}{}:
		defer func() { <-s.counting }()
	case <-ctx.Done():
		return nil, fmt.Errorf("wait for a count in progress: %w", ctx.Err())
	}
	last := s.census.Load()
	if last != nil && last.begun.After(asked) {
		return last, nil
	}
	c := &census{begun: time.Now()}
	if err := s.take(ctx, c, last); err != nil {
		return nil, err
	}
	c.took = time.Since(c.begun)
	s.census.Store(c)
	return c, nil
}

// take fills in a census. It reads the references first, then the nodes and then the remote store,
// because that is the order in which data that is there cannot be missed.
func (s *Store) take(ctx context.Context, c, last *census) error {
	referenced, err := s.cfg.Referenced(ctx)
	if err != nil {
		return err
	}
	var lasting, transient []Digest
	for d, isTransient := range referenced {
		if isTransient {
			transient = append(transient, d)
		} else {
			lasting = append(lasting, d)
		}
	}
	slices.SortFunc(lasting, compare)
	named := slices.Concat(lasting, transient)
	s.large.Store(len(named) > cheapCensus)
	slices.SortFunc(named, compare)
	named = slices.Compact(named)
	c.Blobs = len(named)
	c.roster = s.roster(ctx)
	held := s.inventories(ctx, c.roster, named)
	for node, p := range c.roster.nodes {
		p.responds = held[node] != nil // otherwise the census would outlast the node's recovery
		c.roster.nodes[node] = p
	}
	risked := named
	if c.roster.remote {
		if risked, err = s.notInRemote(ctx, named); err != nil {
			return err
		}
		c.settled = len(risked) == 0
	}
	t := s.newTally(c, last, held)
	at := 0
	for _, d := range risked {
		for named[at] != d {
			at++
		}
		_, lasts := slices.BinarySearchFunc(lasting, d, compare)
		t.add(at, d, !lasts)
	}
	if len(t.absent) > 0 {
		if err := s.confirmAbsent(ctx, c, t.absent); err != nil {
			return err
		}
	}
	return ctx.Err() // otherwise the nodes only seemed unreachable
}

// inventories reports, for each node that lists all its blobs, which of named it has.
func (s *Store) inventories(ctx context.Context, r roster, named []Digest) map[string][]bool {
	var mu sync.Mutex
	held := map[string][]bool{}
	var lists errgroup.Group
	lists.SetLimit(searchConcurrency)
	for node, p := range r.nodes {
		if !p.responds {
			continue
		}
		lists.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, inventoryTimeout)
			defer cancel()
			has := make([]bool, len(named))
			for shard := 0; shard < shardCount && len(named) > 0; {
				inv, err := s.list(ctx, node, shard)
				if err != nil {
					return err
				}
				for _, d := range inv.Digests {
					if i, ok := slices.BinarySearchFunc(named, d, compare); ok {
						has[i] = true
					}
				}
				shard = inv.Next
			}
			mu.Lock()
			defer mu.Unlock()
			held[node] = has
			return nil
		})
	}
	_ = lists.Wait() // those that failed are unreachable
	return held
}

// confirmAbsent looks again for the blobs that a census has not found. They may have moved or
// become garbage while it ran.
func (s *Store) confirmAbsent(ctx context.Context, c *census, absent []Digest) error {
	named, err := s.referenced(ctx) // this also brings the members up to date
	if err != nil {
		return err
	}
	absent = slices.DeleteFunc(absent, func(d Digest) bool { return !named[d] })
	certain := len(c.Unreachable) == 0
	if certain {
		absent, certain = s.nowhere(ctx, absent)
	}
	if certain {
		c.Lost = len(absent)
	} else if len(absent) > 0 {
		c.Unavailable = len(absent)
		c.Tolerance = 0
		c.ZoneMayFail = false
	}
	c.Absent = absent[:min(len(absent), absentMax)]
	return nil
}

// tally adds blobs to a census.
type tally struct {
	*census
	store   *Store
	last    *census
	holders []holder
	// targets counts the nodes that stay and respond.
	targets int
	// zoned means that the holders are in several zones.
	zoned  bool
	absent []Digest
}

// holder is a node that has listed its blobs.
type holder struct {
	presence
	id  string
	has []bool
	// failing means that its last repairs failed.
	failing bool
}

func (s *Store) newTally(c, last *census, held map[string][]bool) *tally {
	t := &tally{census: c, store: s, last: cmp.Or(last, &census{})}
	c.Stranded = map[string]int{}
	c.short = map[Digest]bool{}
	c.unreachable = map[string]time.Time{}
	c.work = map[string]*[ownerCount + 1][]Digest{}
	// A write that is newer than the census has this many replicas, less one for each node that
	// may have taken it and then failed.
	recent := c.roster.durable
	for _, node := range slices.Sorted(maps.Keys(c.roster.nodes)) {
		p := c.roster.nodes[node]
		if !p.Leaving {
			c.Wanted = min(c.Wanted+1, ownerCount)
		}
		if held[node] == nil {
			c.Unreachable = append(c.Unreachable, node)
			c.unreachable[node] = cmp.Or(t.last.unreachable[node], c.begun)
			if p.Alive {
				recent--
			} else if since := p.Since; !since.IsZero() && since.Before(c.unreachable[node]) {
				c.unreachable[node] = since // before this node began to count
			}
			continue
		}
		t.zoned = t.zoned || slices.ContainsFunc(t.holders, func(h holder) bool { return h.Zone != "" && p.Zone != "" && h.Zone != p.Zone })
		t.holders = append(t.holders, holder{p, node, held[node], s.failing(node)})
		if p.full {
			c.Full = append(c.Full, node)
		}
		if p.Leaving {
			c.Stranded[node] = 0
		} else {
			t.targets++
		}
	}
	c.Tolerance = max(recent-1, 0)
	c.ZoneMayFail = recent > 1
	if c.roster.remote {
		c.Tolerance = math.MaxInt32
		c.ZoneMayFail = true
	}
	return t
}

// add counts the blob at an index of the holders' lists.
func (t *tally) add(at int, d Digest, transient bool) {
	var copies, staying, room int
	var zone, heir string
	spread := false
	for i := range t.holders {
		if h := &t.holders[i]; h.has[at] {
			otherZone := zone != "" && h.Zone != "" && h.Zone != zone
			spread = spread || otherZone // a node without one may be in any
			copies = copies + 1
			zone = cmp.Or(h.Zone, zone)
			if !h.Leaving {
				staying = staying + 1
				heir = h.id
			}
		} else if !h.Leaving && !h.full && !h.failing {
			room++
		}
	}
	if copies == 0 {
		t.absent = append(t.absent, d)
		return
	}
	t.Tolerance = min(t.Tolerance, copies-1)
	t.ZoneMayFail = t.ZoneMayFail && spread
	stranded := copies > staying && (t.roster.remote || staying < max(1, min(ownerCount, staying+room)))
	atRisk := copies > staying || len(t.Unreachable) > 0
	soleCopy := staying == 1 && !t.roster.remote
	if atRisk && soleCopy && !slices.Contains(t.Heirs, heir) {
		t.Heirs = append(t.Heirs, heir)
	}
	for i := 0; stranded && i < len(t.holders); i++ {
		if h := &t.holders[i]; h.Leaving && h.has[at] {
			t.Stranded[h.id]++
		}
	}
	if t.roster.remote { // its holders must migrate it, even if they have done so before
		for _, h := range t.holders {
			if h.has[at] {
				t.assign(h.id, d, 0)
			}
		}
		return
	}
	wanted := t.Wanted
	if transient && t.roster.durable < wanted {
		wanted = t.roster.durable
		t.Transient++
		if staying >= wanted && !stranded && (spread || !t.zoned) {
			return
		}
	}
	if copies < wanted {
		t.Short++
		if t.last.short[d] || len(t.last.short) == absentMax {
			t.Lasting++
		}
		if len(t.short) < absentMax {
			t.short[d] = true
		}
	}
	if staying < t.targets {
		t.plan(at, d, min(staying, ownerCount), stranded)
	}
}

// workMax limits each list of blobs that a node should fetch. A later census finds the rest.
const workMax = 100_000

func (t *tally) assign(node string, d Digest, copies int) {
	if t.work[node] == nil {
		t.work[node] = new([ownerCount + 1][]Digest)
	}
	if list := &t.work[node][copies]; len(*list) < workMax {
		*list = append(*list, d)
	}
}

// plan gives a blob to its owners that lack it. Unless it is urgent, an owner that has only just
// become unreachable keeps its place, so that a restart moves nothing.
func (t *tally) plan(at int, d Digest, copies int, urgent bool) {
	owners := 0
	for _, node := range t.store.cfg.Owners(d) {
		i := slices.IndexFunc(t.holders, func(h holder) bool { return h.id == node })
		switch p, known := t.roster.nodes[node]; {
		case !known || p.Leaving:
			continue
		case i < 0:
			if urgent || t.begun.Sub(t.unreachable[node]) >= t.store.cfg.ReplaceAfter {
				continue
			}
		case t.holders[i].has[at]:
		case p.full:
			continue
		default:
			t.assign(node, d, copies)
			if t.holders[i].failing {
				continue // it keeps trying, but another node stands in
			}
		}
		owners++
		if owners == ownerCount {
			return
		}
	}
}
