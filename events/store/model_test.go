package store

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

// model is a simple in-memory reference implementation of the store.
type model struct {
	now, create int64
	floor       uint64
	revision    uint64
	queues      map[string]*modelQueue
	streams     map[string]*modelStream
	keyspaces   map[string]*modelKeyspace
	cursors     map[[2]string]uint64
	known       map[modelDedup]modelReceipt
	txns        map[string]modelTxn // by dedup
}

type modelQueue struct {
	last          uint64
	waiting, dead []*modelMessage // in order of seq
}

type modelMessage struct {
	seq       uint64
	attempt   uint32
	notBefore int64
	reason    string
	msg       *eventspb.Message
	redriven  bool
}

type modelStream struct {
	last    uint64
	records []*modelRecord
}

type modelRecord struct {
	position uint64
	accepted int64
	msg      *eventspb.Message
	change   *eventspb.Change // instead of msg
}

type modelKeyspace struct {
	create int64
	items  map[string]*modelItem
}

type modelItem struct {
	*eventspb.Item
	blobs []string
}

// modelDedup is keyed by the queue or stream's identity, so a recreated one starts with
// no dedup entries.
type modelDedup struct {
	owner any
	dedup string
}

type modelReceipt struct {
	seq     uint64
	id      string
	expires int64
}

type modelTxn struct {
	receipts []*eventspb.Receipt
	expires  int64
}

func newModel() *model {
	return &model{
		queues: map[string]*modelQueue{}, streams: map[string]*modelStream{}, keyspaces: map[string]*modelKeyspace{},
		cursors: map[[2]string]uint64{}, known: map[modelDedup]modelReceipt{}, txns: map[string]modelTxn{},
	}
}

func (m *model) queue(name string) *modelQueue {
	if m.queues[name] == nil {
		m.queues[name] = &modelQueue{last: m.floor}
	}
	return m.queues[name]
}

func (m *model) stream(name string) *modelStream {
	if m.streams[name] == nil {
		m.streams[name] = &modelStream{last: m.floor}
	}
	return m.streams[name]
}

func (m *model) after(ms int64) int64 {
	if ms == 0 {
		return 0
	}
	return m.now + ms
}

// expire removes expired entries, oldest first.
func (m *model) expire() {
	type gone struct {
		create   int64
		keyspace string
		item     *modelItem
	}
	var all []gone
	for name, s := range m.keyspaces {
		for _, i := range s.items {
			if i.ExpiresUnixMs > 0 && i.ExpiresUnixMs <= m.now {
				all = append(all, gone{s.create, name, i})
			}
		}
	}
	slices.SortFunc(all, func(a, b gone) int {
		return cmp.Or(cmp.Compare(a.item.ExpiresUnixMs, b.item.ExpiresUnixMs), cmp.Compare(a.create, b.create), cmp.Compare(a.item.Key, b.item.Key))
	})
	for _, g := range all {
		delete(m.keyspaces[g.keyspace].items, g.item.Key)
		m.emitChange(g.item.Emit, &eventspb.Change{Keyspace: g.keyspace, Key: g.item.Key, Old: g.item.Item, Expired: true})
	}
	maps.DeleteFunc(m.known, func(_ modelDedup, r modelReceipt) bool { return r.expires <= m.now })
	maps.DeleteFunc(m.txns, func(_ string, t modelTxn) bool { return t.expires <= m.now })
}

func (m *model) emitChange(stream string, c *eventspb.Change) {
	if stream != "" {
		s := m.stream(stream)
		s.last++
		s.records = append(s.records, &modelRecord{position: s.last, accepted: m.now, change: c})
	}
}

func (m *model) item(keyspace, key string) *modelItem {
	if m.keyspaces[keyspace] == nil {
		return nil
	}
	return m.keyspaces[keyspace].items[key]
}

func (m *model) find(queue string, dead bool, seq uint64) *modelMessage {
	q := m.queues[queue]
	if q == nil {
		return nil
	}
	list := q.waiting
	if dead {
		list = q.dead
	}
	if i := slices.IndexFunc(list, func(x *modelMessage) bool { return x.seq == seq }); i >= 0 {
		return list[i]
	}
	return nil
}

// apply returns a refusal code or an outcome.
func (m *model) apply(txn *eventspb.Txn) (eventspb.RefusalCode, *eventspb.Outcome) {
	for _, c := range txn.GetConditions() {
		i, ok := m.item(c.GetKeyspace(), c.GetKey()), false
		switch t := c.GetTest().(type) {
		case *eventspb.Condition_Exists:
			ok = (i != nil) == t.Exists
		case *eventspb.Condition_Below:
			ok = i == nil || bytes.Compare(i.Value, t.Below) < 0
		case *eventspb.Condition_Revision:
			ok = i == nil && t.Revision == 0 || i != nil && i.Revision == t.Revision
		case *eventspb.Condition_Newest:
			q, s := m.queues[c.GetKeyspace()], m.streams[c.GetKeyspace()]
			ok = (q == nil || q.last <= t.Newest) && (s == nil || s.last <= t.Newest)
		}
		if !ok {
			return eventspb.RefusalCode_REFUSAL_CODE_CONDITION, nil
		}
	}
	seen := map[uint64]bool{}
	for _, s := range txn.GetSettles() {
		c := s.GetLease()
		x := m.find(c.GetQueue(), false, c.GetSeq())
		if x == nil || x.attempt != c.GetAttempt() || seen[c.GetSeq()] {
			return eventspb.RefusalCode_REFUSAL_CODE_LEASE, nil
		}
		seen[c.GetSeq()] = true // the tests settle in one queue at a time
	}
	return 0, m.run(txn)
}

func (m *model) run(txn *eventspb.Txn) *eventspb.Outcome {
	out := &eventspb.Outcome{}
	if t, ok := m.txns[txn.GetDedup()]; ok {
		for _, r := range t.receipts {
			out.Receipts = append(out.Receipts, &eventspb.Receipt{Seq: r.GetSeq(), Id: r.GetId(), Duplicate: true})
		}
		return out
	}
	for _, s := range txn.GetSettles() {
		m.settle(s)
	}
	if len(txn.GetPuts())+len(txn.GetDeletes()) > 0 {
		m.revision++
		out.Revision = m.revision
	}
	for _, p := range txn.GetPuts() {
		m.put(p)
	}
	for _, d := range txn.GetDeletes() {
		if old := m.item(d.GetKeyspace(), d.GetKey()); old != nil {
			delete(m.keyspaces[d.GetKeyspace()].items, d.GetKey())
			m.emitChange(d.GetEmit(), &eventspb.Change{Keyspace: d.GetKeyspace(), Key: d.GetKey(), Old: old.Item})
		}
	}
	for _, a := range txn.GetAppends() {
		out.Receipts = append(out.Receipts, m.add(a))
	}
	if txn.GetDedup() != "" {
		m.txns[txn.GetDedup()] = modelTxn{out.Receipts, m.now + events.DedupWindow.Milliseconds()}
	}
	for _, s := range txn.GetSubscribes() {
		m.subscribe(s)
	}
	for _, u := range txn.GetUnsubscribes() {
		delete(m.cursors, [2]string{u.GetStream(), u.GetQueue()})
	}
	for _, p := range txn.GetPurges() {
		out.Moved += m.purge(p)
	}
	for _, r := range txn.GetRedrives() {
		out.Moved += m.redrive(r)
	}
	for _, d := range txn.GetDrops() {
		m.drop(d)
	}
	for _, f := range txn.GetFeeds() {
		out.Moved += m.feed(f)
	}
	for _, t := range txn.GetTrims() {
		m.trim(t)
	}
	return out
}

func (m *model) settle(s *eventspb.Settle) {
	q, x := m.queues[s.GetLease().GetQueue()], m.find(s.GetLease().GetQueue(), false, s.GetLease().GetSeq())
	switch s.GetVerdict() {
	case eventspb.Verdict_VERDICT_RETRY:
		x.attempt, x.reason, x.notBefore = x.attempt+1, s.GetReason(), m.after(s.GetDelayMs())
		return
	case eventspb.Verdict_VERDICT_RELEASE:
		x.reason, x.notBefore = cmp.Or(s.GetReason(), x.reason), m.after(s.GetDelayMs())
		return
	case eventspb.Verdict_VERDICT_DEAD:
		x.reason, x.notBefore = s.GetReason(), 0
		q.dead = append(q.dead, x)
		slices.SortFunc(q.dead, func(a, b *modelMessage) int { return cmp.Compare(a.seq, b.seq) })
	}
	q.waiting = slices.DeleteFunc(q.waiting, func(o *modelMessage) bool { return o == x })
}

func (m *model) put(p *eventspb.Put) {
	if m.keyspaces[p.GetKeyspace()] == nil {
		m.create++
		m.keyspaces[p.GetKeyspace()] = &modelKeyspace{create: m.create, items: map[string]*modelItem{}}
	}
	i := &eventspb.Item{
		Key: p.GetKey(), Value: p.GetValue(), Revision: m.revision, Created: m.revision,
		ModifiedUnixMs: m.now, ExpiresUnixMs: m.after(p.GetTtlMs()), DeadlineMs: m.after(p.GetTtlMs()), Emit: p.GetEmit(),
	}
	c := &eventspb.Change{Keyspace: p.GetKeyspace(), Key: p.GetKey(), New: i}
	if old := m.item(p.GetKeyspace(), p.GetKey()); old != nil {
		c.Old, i.Created = old.Item, old.Created
	}
	m.keyspaces[p.GetKeyspace()].items[p.GetKey()] = &modelItem{i, p.GetBlobs()}
	m.emitChange(p.GetEmit(), c)
}

func (m *model) add(a *eventspb.Append) *eventspb.Receipt {
	var key modelDedup
	if key.dedup = a.GetDedup(); a.GetQueue() != "" {
		key.owner = m.queue(a.GetQueue())
	} else {
		key.owner = m.stream(a.GetStream())
	}
	if r, ok := m.known[key]; ok && key.dedup != "" {
		return &eventspb.Receipt{Seq: r.seq, Id: r.id, Duplicate: true}
	}
	msg := &eventspb.Message{}
	if err := proto.Unmarshal(a.GetMessage(), msg); err != nil {
		panic(err)
	}
	var seq uint64
	switch o := key.owner.(type) {
	case *modelQueue:
		o.last++
		seq = o.last
		o.waiting = append(o.waiting, &modelMessage{seq: seq, attempt: 1, notBefore: m.after(a.GetDelayMs()), msg: msg})
	case *modelStream:
		o.last++
		seq = o.last
		o.records = append(o.records, &modelRecord{position: seq, accepted: m.now, msg: msg})
	}
	m.known[key] = modelReceipt{seq, msg.GetId(), m.now + events.DedupWindow.Milliseconds()}
	return &eventspb.Receipt{Seq: seq, Id: msg.GetId()}
}

func (m *model) subscribe(s *eventspb.Subscribe) {
	key := [2]string{s.GetStream(), s.GetQueue()}
	if _, ok := m.cursors[key]; ok && !s.GetReplay() {
		return
	}
	st := m.stream(s.GetStream())
	m.cursors[key] = st.last
	for _, r := range slices.Backward(st.records) {
		switch from := s.GetFrom().(type) {
		case *eventspb.Subscribe_Position:
			if r.position >= from.Position {
				m.cursors[key] = r.position - 1
			}
		case *eventspb.Subscribe_TimeUnixMs:
			if r.accepted >= from.TimeUnixMs {
				m.cursors[key] = r.position - 1
			}
		}
	}
}

func (m *model) purge(p *eventspb.Purge) (n uint64) {
	q := m.queues[p.GetQueue()]
	if q == nil {
		return 0
	}
	match := func(x *modelMessage) bool {
		gone := len(p.GetSeqs()) == 0 && !slices.Contains(p.GetExcept(), x.seq) || slices.Contains(p.GetSeqs(), x.seq)
		if gone {
			n++
		}
		return gone
	}
	if p.GetDead() {
		q.dead = slices.DeleteFunc(q.dead, match)
	} else {
		q.waiting = slices.DeleteFunc(q.waiting, match)
	}
	return n
}

func (m *model) redrive(r *eventspb.Redrive) (n uint64) {
	q := m.queues[r.GetQueue()]
	if q == nil {
		return 0
	}
	q.dead = slices.DeleteFunc(q.dead, func(x *modelMessage) bool {
		if len(r.GetSeqs()) > 0 && !slices.Contains(r.GetSeqs(), x.seq) {
			return false
		}
		q.last++
		n++
		x.seq, x.attempt, x.reason, x.redriven = q.last, 1, "", true
		q.waiting = append(q.waiting, x)
		return true
	})
	return n
}

func (m *model) drop(d *eventspb.Drop) {
	if q := m.queues[d.GetQueue()]; q != nil {
		m.floor = max(m.floor, q.last)
		delete(m.queues, d.GetQueue())
		maps.DeleteFunc(m.cursors, func(k [2]string, _ uint64) bool { return k[1] == d.GetQueue() })
	}
	if s := m.streams[d.GetStream()]; s != nil {
		m.floor = max(m.floor, s.last)
		delete(m.streams, d.GetStream())
		maps.DeleteFunc(m.cursors, func(k [2]string, _ uint64) bool { return k[0] == d.GetStream() })
	}
	delete(m.keyspaces, d.GetKeyspace())
}

func (m *model) feed(f *eventspb.Feed) (n uint64) {
	key := [2]string{f.GetStream(), f.GetQueue()}
	position, ok := m.cursors[key]
	if s := m.streams[f.GetStream()]; !ok || position != f.GetFrom() || f.GetTo() <= position || f.GetTo() > s.last {
		return 0
	}
	for _, r := range m.streams[f.GetStream()].records {
		if r.position > position && r.position <= f.GetTo() && slices.Contains(f.GetAccepted(), r.position) {
			q := m.queue(f.GetQueue())
			q.last++
			n++
			msg := r.msg
			if msg == nil {
				msg = &eventspb.Message{Key: r.change.GetKey()}
			}
			q.waiting = append(q.waiting, &modelMessage{seq: q.last, attempt: 1, msg: msg})
		}
	}
	m.cursors[key] = f.GetTo()
	return n
}

func (m *model) trim(t *eventspb.Trim) {
	s := m.streams[t.GetStream()]
	if s == nil {
		return
	}
	end := t.GetBefore()
	for key, position := range m.cursors {
		if key[0] == t.GetStream() {
			end = min(end, position+1)
		}
	}
	s.records = slices.DeleteFunc(s.records, func(r *modelRecord) bool { return r.position < end })
}

// blobs returns all referenced blobs.
func (m *model) blobs() []string {
	found := map[string]bool{}
	for _, s := range m.keyspaces {
		for _, i := range s.items {
			for _, b := range i.blobs {
				found[b] = true
			}
		}
	}
	for _, q := range m.queues {
		for _, x := range slices.Concat(q.waiting, q.dead) {
			found[x.msg.GetBlob()] = true
		}
	}
	for _, s := range m.streams {
		for _, r := range s.records {
			found[r.msg.GetBlob()] = true
		}
	}
	delete(found, "")
	return slices.Sorted(maps.Keys(found))
}
