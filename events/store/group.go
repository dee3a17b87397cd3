package store

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store/storepb"
)

// A group's record is written in the transactions that move its messages, so its counts are exact. Everything
// else refers to it by an ID. IDs ascend, as do the turns, so serving many groups writes to few pages.

// groupRetentionMs is how long a group keeps the counts of ended messages after its last one.
const groupRetentionMs = 24 * 60 * 60 * 1000

// scopeOf returns the keyspace whose ID scopes the group names of a queue or a keyspace. It is dropped with its app.
func scopeOf(name string) string {
	_, app, _, _ := events.Split(name) // malformed names share a scope
	return events.Name(events.KindResult, app, "")
}

// groupID returns the ID of a group in the app of a queue or a keyspace, or 0.
func (v *view) groupID(in, name string) uint64 {
	id, _ := cutNumber(v.get(groupNames, scopedKey(v.keyspace(scopeOf(in)).GetId(), name)))
	return id
}

// openGroup is like groupID, but creates the group if necessary. It returns 0 for an empty name.
func (w *writeTxn) openGroup(in, name string) uint64 {
	if name == "" {
		return 0
	}
	scope := w.findKeyspace(scopeOf(in))
	if scope == nil {
		scope = w.keyspace(scopeOf(in))
	}
	key := scopedKey(scope.GetId(), name)
	id, _ := cutNumber(w.get(groupNames, key))
	if id == 0 {
		id = w.newID()
		w.put(groupNames, key, number(nil, id))
		w.groups[id] = &storepb.Group{Scope: scope.GetId(), Name: name}
		w.reviewGroupAt(id, w.after(w.bounds.groupMs))
	}
	return id
}

// group returns a group for modification.
func (w *writeTxn) group(id uint64) *storepb.Group {
	g := w.groups[id]
	if g == nil {
		g = &storepb.Group{}
		w.read(groups, number(nil, id), g)
		w.groups[id] = g
	}
	return g
}

// flushGroups writes the groups that an entry has changed.
func (w *writeTxn) flushGroups() {
	if len(w.groups) == 0 {
		return
	}
	for id, g := range w.groups {
		w.write(groups, number(nil, id), g)
	}
	w.groups = map[uint64]*storepb.Group{}
}

func shareOf(g *storepb.Group, list uint64) *storepb.Share {
	for _, s := range g.GetShares() {
		if s.GetList() == list {
			return s
		}
	}
	return nil
}

// counted returns how many of a share's messages its group's counts include.
func counted(s *storepb.Share) uint64 { return s.GetCount() - s.GetUncounted() }

// addToGroup counts a message that enters a list, if it has a group.
func (w *writeTxn) addToGroup(h *storepb.Header, list uint64) {
	if h.GetGroup() == 0 {
		return
	}
	g := w.group(h.GetGroup())
	share := shareOf(g, list)
	if share == nil {
		owner := &storepb.Owner{}
		w.read(owners, number(nil, list), owner)
		share = &storepb.Share{List: list, Dead: owner.GetDead()}
		g.Shares = append(g.Shares, share)
	}
	share.Count++
	if h.GetUncounted() {
		share.Uncounted++
	}
	if heldForOwnGroup(h) {
		share.Held++
	}
}

// removeFromGroup undoes addToGroup.
func (w *writeTxn) removeFromGroup(h *storepb.Header, list uint64) {
	if h.GetGroup() == 0 {
		return
	}
	g := w.group(h.GetGroup())
	share := shareOf(g, list)
	share.Count--
	if h.GetUncounted() {
		share.Uncounted--
	}
	if heldForOwnGroup(h) {
		share.Held--
	}
	if share.GetCount() == 0 {
		g.Shares = slices.DeleteFunc(g.Shares, func(s *storepb.Share) bool { return s == share })
	}
	if share.GetDead() {
		return
	}
	g.DeadlineMs = w.after(w.bounds.groupMs)
	if counted(share) == 0 {
		w.out.Drained = append(w.out.Drained, h.GetGroup())
	}
	if counted(share) == share.GetHeld() {
		w.maybeFinished = append(w.maybeFinished, h.GetGroup())
	}
}

// countEnding counts a message that has left for good, if its group counts it.
func (w *writeTxn) countEnding(h *storepb.Header, ending eventspb.Ending) {
	if h.GetGroup() == 0 || h.GetUncounted() {
		return
	}
	switch g := w.group(h.GetGroup()); ending {
	case eventspb.Ending_ENDING_FAILED:
		g.Failed++
	case eventspb.Ending_ENDING_CANCELLED:
		g.Cancelled++
	case eventspb.Ending_ENDING_SUCCEEDED:
		g.Succeeded++
	}
}

// discardMessage removes a dead letter, which stays failed in its group, or a message of a discarded list, which is cancelled.
func (w *writeTxn) discardMessage(list *storepb.MessageList, seq uint64, h *storepb.Header) {
	ending := eventspb.Ending_ENDING_CANCELLED
	if id := h.GetGroup(); id != 0 && shareOf(w.group(id), list.GetId()).GetDead() {
		ending = eventspb.Ending_ENDING_FAILED
	}
	w.dropMessage(list, seq, h, ending)
	w.touched = append(w.touched, touch{ids, []byte(h.GetId())})
}

// reviewGroupAt schedules reviewGroup. A group always has one such entry, which its messages need not move.
func (w *writeTxn) reviewGroupAt(id uint64, ms int64) {
	w.put(expiry, expiryKey(ms, expiresGroup, number(nil, id)), emptyValue)
}

// reviewGroup ends a group's counts once their time is over, and deletes it once nothing refers to it.
func (w *writeTxn) reviewGroup(id uint64) {
	g := w.group(id)
	live := slices.ContainsFunc(g.GetShares(), func(s *storepb.Share) bool { return !s.GetDead() })
	switch {
	case live:
		w.reviewGroupAt(id, w.after(w.bounds.groupMs))
	case g.GetDeadlineMs() > w.state.GetClockMs():
		w.reviewGroupAt(id, g.GetDeadlineMs())
	case len(g.GetShares()) > 0 || g.GetItems() > 0:
		g.Succeeded, g.Failed, g.Cancelled = 0, 0, 0
		w.reviewGroupAt(id, w.after(w.bounds.groupMs))
	default:
		delete(w.groups, id)
		w.remove(groups, number(nil, id))
		w.remove(groupNames, scopedKey(g.GetScope(), g.GetName()))
	}
}

func groupItemKey(group, keyspace uint64, key string) []byte {
	return append(number(make([]byte, 0, len(key)+16), group, keyspace), key...)
}

// listItem lists an item under a group, unless that is 0.
func (w *writeTxn) listItem(group, keyspace uint64, key string) {
	if group != 0 {
		w.put(groupItems, groupItemKey(group, keyspace, key), emptyValue)
		w.group(group).Items++
	}
}

func (w *writeTxn) unlistItem(group, keyspace uint64, key string) {
	if group != 0 {
		w.remove(groupItems, groupItemKey(group, keyspace, key))
		w.group(group).Items--
	}
}

// eachItemOfGroup is eachItem for RangeRequest.group.
func (v *view) eachItemOfGroup(keyspace uint64, req *eventspb.RangeRequest, f func(*eventspb.Item) bool) {
	group := v.groupID(req.GetKeyspace(), req.GetGroup())
	prefix := groupItemKey(group, keyspace, "")
	v.each(groupItems, prefix, append(groupItemKey(group, keyspace, req.GetAfter()), 0), func(key, _ []byte) bool {
		return f(v.item(keyspace, string(key[len(prefix):])).GetItem())
	})
}

// Group returns the ID and the counts of an app's group. The ID is 0 if there is none. If leases is nil, all
// live messages count as waiting.
func (st *Store) Group(app, name string, leases Leases) (id uint64, info *eventspb.GroupInfo, err error) {
	info = &eventspb.GroupInfo{}
	err = st.read(func(v *view) {
		id = v.groupID(events.Name(events.KindResult, app, ""), name)
		info = v.countGroup(id, leases)
	})
	return id, info, err
}

// Leases yields the sequence numbers and attempts of the messages of a queue that are leased, and that a group counts.
type Leases func(queue string, group uint64) iter.Seq2[uint64, uint32]

// countGroup counts a message as running if it is leased. A lease outlasts its settlement for a moment, and then does not count.
func (v *view) countGroup(id uint64, leases Leases) *eventspb.GroupInfo {
	info := v.groupInfo(id)
	if leases == nil {
		return info
	}
	for _, queue := range info.GetQueues() {
		list := v.queue(queue).GetWaiting().GetId()
		for seq, attempt := range leases(queue, id) {
			if h, _ := v.message(list, seq); h.GetGroup() == id && h.GetAttempt() == attempt {
				info.Running++
				info.Waiting--
			}
		}
	}
	return info
}

// groupInfo counts all live messages as waiting.
func (v *view) groupInfo(id uint64) *eventspb.GroupInfo {
	g := &storepb.Group{}
	v.read(groups, number(nil, id), g)
	info := &eventspb.GroupInfo{Succeeded: g.GetSucceeded(), Failed: g.GetFailed(), Cancelled: g.GetCancelled()}
	for _, share := range g.GetShares() {
		owner := &storepb.Owner{}
		exists := v.read(owners, number(nil, share.GetList()), owner)
		switch {
		case share.GetDead():
			info.Failed += counted(share)
		case exists:
			info.Waiting += counted(share)
			info.Held += share.GetHeld()
		default: // the list was purged or dropped, and its sweep will count the same
			info.Cancelled += counted(share)
		}
		if exists {
			info.Queues = append(info.Queues, owner.GetQueue())
		}
	}
	slices.Sort(info.Queues)
	info.Queues = slices.Compact(info.Queues)
	return info
}

// groupQueues divides the live messages and the dead letters that a group counts by their queues.
func (v *view) groupQueues(id uint64) []*eventspb.GroupQueue {
	g := &storepb.Group{}
	v.read(groups, number(nil, id), g)
	byName := map[string]*eventspb.GroupQueue{}
	for _, share := range g.GetShares() {
		owner := &storepb.Owner{}
		if counted(share) == 0 || !v.read(owners, number(nil, share.GetList()), owner) {
			continue
		}
		q := cmp.Or(byName[owner.GetQueue()], &eventspb.GroupQueue{Queue: owner.GetQueue()})
		byName[owner.GetQueue()] = q
		if share.GetDead() {
			q.Dead = counted(share)
		} else {
			q.Live = counted(share)
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b *eventspb.GroupQueue) int { return cmp.Compare(a.GetQueue(), b.GetQueue()) })
}

// Unfinished returns the number of live messages that the group with an ID counts, without those that are held back for it.
func (st *Store) Unfinished(id uint64) (n uint64, err error) {
	err = st.read(func(v *view) { n = unfinished(v.groupInfo(id)) })
	return n, err
}

func unfinished(g *eventspb.GroupInfo) uint64 { return g.GetWaiting() - g.GetHeld() }

// Groups is [Store.Group] for a page of an app's groups.
func (st *Store) Groups(req *eventspb.ListGroupsRequest, leases Leases) (*eventspb.ListGroupsResponse, error) {
	res := &eventspb.ListGroupsResponse{}
	err := st.read(func(v *view) {
		results := events.Name(events.KindResult, req.GetApp(), "")
		add := func(name string, id uint64) {
			res.Groups = append(res.Groups, &eventspb.NamedGroup{Name: name, Id: id, Info: v.countGroup(id, leases), Queues: v.groupQueues(id)})
		}
		if names := req.GetNames(); len(names) > 0 {
			for _, name := range names[:min(len(names), pageEntries)] {
				add(name, v.groupID(results, name))
			}
			return
		}
		scope, page := v.keyspace(results).GetId(), newPage(req.GetMax())
		visit := func(key, value []byte) bool {
			if res.More = !page.add(0); !res.More {
				id, _ := cutNumber(value)
				add(string(key[8:]), id)
			}
			return !res.More
		}
		prefix := scopedKey(scope, req.GetPrefix())
		if !req.GetBackward() {
			v.each(groupNames, prefix, append(scopedKey(scope, req.GetFrom()), 0), visit)
			return
		}
		v.eachBefore(groupNames, prefix, scopedKey(scope, min(req.GetFrom(), req.GetPrefix()+afterAll)), visit)
		slices.Reverse(res.Groups)
	})
	return res, err
}

// LastID returns a number that the IDs of all later groups exceed.
func (st *Store) LastID() (id uint64, err error) {
	err = st.read(func(v *view) { id = v.state().GetLastId() })
	return id, err
}
