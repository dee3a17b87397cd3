package store

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"sync"

	"github.com/covey-dev/covey/events/eventspb"
)

// A zone map divides a list or a keyspace into zones of adjacent keys, and counts the entries of each class in each zone.
// A survey takes its totals from it, and skips the zones that have nothing for its page. The maps are in memory, and only on a
// replica that is being surveyed. A write only notes its key; the next survey reads that key's zone again.
// See events/store/DESIGN.md.

const (
	// zoneSize is the number of entries at which a zone is split.
	zoneSize = 64
	// maxNoted is how many writes a map may fall behind. It is then dropped, so writes pay nothing once the surveys have ended.
	maxNoted = 1 << 18
	// maxIdleMs is how long an unused map is kept.
	maxIdleMs = 60 * 60 * 1000
	// maxMapsPerRange limits the groups that have a map of the same list or keyspace.
	maxMapsPerRange = 8
)

// class is what the entries that count together have in common.
type class struct {
	// stage is unspecified for a result that its message supersedes.
	stage                      eventspb.Stage
	function, cause, errorType string
}

// facts is what a zone map needs to know of an entry.
type facts struct {
	class
	acceptedMs int64
	// changesMs is when the entry's class changes without a write, or 0.
	changesMs int64
}

type classCount struct{ class, count int32 }

// zone covers the keys from first up to the next zone's.
type zone struct {
	first  string
	counts []classCount
	// oldestMs and newestMs bound the times of acceptance. The counts are right before staleMs.
	oldestMs, newestMs, staleMs int64
}

// keyRange names a list in messages, or a keyspace in items.
type keyRange struct {
	bucket bucket
	id     uint64
}

// touch is a written key of messages or items. For ids, it is the ID of a discarded message, and for owners it stands for a whole list.
type touch struct {
	bucket bucket
	key    []byte
}

// zoneMap belongs to the survey that holds zoneMaps.surveying, except for noted.
type zoneMap struct {
	group   uint64 // 0 for all entries
	zones   []zone
	classes []class
	numbers map[class]int32
	totals  []int // by class
	usedMs  int64
	filled  bool // it has been up to date at least once
	// These sum up the zones' fields of the same names, so that a survey need not visit every zone.
	oldestMs, newestMs, staleMs int64

	noted []touch // guarded by zoneMaps.mu
}

// zoneMaps holds a store's maps.
type zoneMaps struct {
	surveying sync.Mutex

	mu  sync.Mutex // Apply takes it, so nothing reads the file under it
	all map[keyRange][]*zoneMap
}

// reset forgets the maps, for a store whose file has been replaced.
func (z *zoneMaps) reset() {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.all = nil
}

// note passes writes to the maps that they concern. Reads must already see them.
func (z *zoneMaps) note(touched []touch) {
	z.mu.Lock()
	defer z.mu.Unlock()
	if len(z.all) == 0 {
		return
	}
	var discarded []touch
	for _, t := range touched {
		if t.bucket == ids || t.bucket == owners {
			discarded = append(discarded, t)
		} else {
			id, _ := cutNumber(t.key)
			z.noteLocked(keyRange{t.bucket, id}, t)
		}
	}
	if len(discarded) == 0 {
		return
	}
	for r := range z.all { // a failed result counts once its dead letter is gone
		if r.bucket == items {
			z.noteLocked(r, discarded...)
		}
	}
}

func (z *zoneMaps) noteLocked(r keyRange, touched ...touch) {
	behind := false
	for _, m := range z.all[r] {
		m.noted = append(m.noted, touched...)
		behind = behind || len(m.noted) > maxNoted
	}
	if behind {
		delete(z.all, r)
	}
}

// catchUp marks the zones that writes have changed, and drops the maps that are not worth keeping. A read that begins afterwards sees those writes.
func (z *zoneMaps) catchUp(nowMs int64) {
	noted := map[*zoneMap][]touch{}
	z.mu.Lock()
	for r, maps := range z.all {
		maps = slices.DeleteFunc(maps, func(m *zoneMap) bool { return nowMs-m.usedMs > maxIdleMs || m.bloated() })
		if z.all[r] = maps; len(maps) == 0 {
			delete(z.all, r)
		}
		for _, m := range maps {
			if len(m.noted) > 0 {
				noted[m], m.noted = m.noted, nil
			}
		}
	}
	z.mu.Unlock()
	for m, touched := range noted {
		for _, t := range touched {
			m.mark(t)
		}
	}
}

// open returns the map of a range. A new one has missed the writes since the current read began, so only a later read may fill it.
func (z *zoneMaps) open(r keyRange, group uint64, nowMs int64) (m *zoneMap, isNew bool) {
	z.mu.Lock()
	defer z.mu.Unlock()
	maps := z.all[r]
	if at := slices.IndexFunc(maps, func(m *zoneMap) bool { return m.group == group }); at >= 0 {
		maps[at].usedMs = nowMs
		return maps[at], false
	}
	if len(maps) == maxMapsPerRange { // the map of all entries takes longest to fill, so it stays
		slices.SortFunc(maps, func(a, b *zoneMap) int {
			return cmp.Or(cmp.Compare(min(a.group, 1), min(b.group, 1)), cmp.Compare(b.usedMs, a.usedMs))
		})
		maps = maps[:len(maps)-1]
	}
	if z.all == nil {
		z.all = map[keyRange][]*zoneMap{}
	}
	m = &zoneMap{group: group, zones: []zone{{}}, numbers: map[class]int32{}, usedMs: nowMs}
	z.all[r] = append(maps, m)
	return m, true
}

// bloated reports whether most classes have lost their entries.
func (m *zoneMap) bloated() bool { return len(m.classes) > 2*zoneSize*(len(m.zones)+8) }

// find returns the index of a key's zone.
func (m *zoneMap) find(key string) int {
	return sort.Search(len(m.zones), func(i int) bool { return m.zones[i].first > key }) - 1
}

func (m *zoneMap) mark(t touch) {
	m.staleMs = 0
	switch t.bucket {
	case ids: // the result of a job has its trigger's name after the ID
		for i := m.find(string(t.key)); i <= m.find(string(t.key)+"@"+afterAll); i++ {
			m.zones[i].staleMs = 0
		}
	case owners:
		for i, z := range m.zones {
			if slices.ContainsFunc(z.counts, func(c classCount) bool { return m.classes[c.class].stage == eventspb.Stage_STAGE_UNSPECIFIED }) {
				m.zones[i].staleMs = 0
			}
		}
	default:
		m.zones[m.find(string(t.key[8:]))].staleMs = 0
	}
}

// scan visits the entries of zone i.
func (m *zoneMap) scan(src source, i int, visit func(key string, value []byte) bool) {
	src.each(m.zones[i].first, func(key string, value []byte) bool {
		return (i+1 == len(m.zones) || key < m.zones[i+1].first) && visit(key, value)
	})
}

// refresh reads the stale zones again, and takes the entries that it reads from budget. It reports whether that was enough.
func (m *zoneMap) refresh(src source, nowMs int64, budget *int) (done bool) {
	if m.staleMs > nowMs {
		return true
	}
	stale := func(z zone) bool { return z.staleMs <= nowMs }
	fresh := make([]zone, 0, len(m.zones)+1)
	for i, old := range m.zones {
		if !stale(old) || *budget <= 0 {
			fresh = append(fresh, old)
			continue
		}
		for _, c := range old.counts {
			m.totals[c.class] -= int(c.count)
		}
		next, size := zone{first: old.first, staleMs: math.MaxInt64}, 0
		m.scan(src, i, func(key string, value []byte) bool {
			if size == zoneSize {
				fresh = append(fresh, next)
				next, size = zone{first: key, staleMs: math.MaxInt64}, 0
				if *budget <= 0 {
					next.staleMs = 0
					return false
				}
			}
			m.count(&next, src.facts(key, value))
			size++
			*budget--
			return true
		})
		if size > 0 || stale(next) || len(fresh) == 0 { // the zone before an empty one takes over its keys
			fresh = append(fresh, next)
		}
	}
	m.zones = fresh
	m.oldestMs, m.newestMs, m.staleMs = math.MaxInt64, math.MinInt64, math.MaxInt64
	for _, z := range fresh {
		m.staleMs = min(m.staleMs, z.staleMs)
		if len(z.counts) > 0 {
			m.oldestMs, m.newestMs = min(m.oldestMs, z.oldestMs), max(m.newestMs, z.newestMs)
		}
	}
	return m.staleMs > nowMs
}

// count adds an entry to a zone.
func (m *zoneMap) count(z *zone, f facts) {
	n, known := m.numbers[f.class]
	if !known {
		n = int32(len(m.classes))
		m.numbers[f.class] = n
		m.classes = append(m.classes, f.class)
		m.totals = append(m.totals, 0)
	}
	m.totals[n]++
	if len(z.counts) == 0 {
		z.oldestMs = f.acceptedMs
	}
	z.oldestMs, z.newestMs = min(z.oldestMs, f.acceptedMs), max(z.newestMs, f.acceptedMs)
	if f.changesMs != 0 {
		z.staleMs = min(z.staleMs, f.changesMs)
	}
	if at := slices.IndexFunc(z.counts, func(c classCount) bool { return c.class == n }); at >= 0 {
		z.counts[at].count++
	} else {
		z.counts = append(z.counts, classCount{n, 1})
	}
}
