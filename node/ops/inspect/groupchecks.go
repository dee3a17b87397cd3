package inspect

import (
	"fmt"

	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

func groupStatus(name string, q raftgroup.Quorum) wire.GroupStatus {
	g := wire.GroupStatus{Name: name, Leader: string(q.Leader), Voters: q.Voters, Healthy: q.Healthy - len(q.NoRoom)}
	for _, id := range q.NoRoom {
		g.NoRoom = append(g.NoRoom, string(id))
	}
	if s := q.Storage; s.LimitedBy != "" {
		g.Store = &wire.StoreStatus{Bytes: s.Size, LimitBytes: s.Limit, LimitedBy: string(s.LimitedBy), MissingBytes: s.Missing, AlmostFull: s.AlmostFull()}
	}
	for _, l := range q.Behind {
		g.Behind = append(g.Behind, wire.Lag{
			Node: string(l.ID), Entries: l.Entries, SentBytes: l.Sent, CopyBytes: l.Size, Error: l.Error, Stalled: l.Stalled,
		})
	}
	return g
}

// groups checks that each Raft group can replace a member, and that those who are behind are catching up.
func (c *checks) groups(f clusterFacts) {
	for _, g := range f.status.Groups {
		for _, l := range g.Behind {
			c.lag(f, g.Name, l)
		}
		for _, id := range g.NoRoom {
			c.add("disk", wire.Critical, fmt.Sprintf("%s lacks disk space for the %s group, so writes depend on the other voters", f.names(id), g.Name),
				"free some space there, enlarge its disk, or replace the node")
		}
		if g.Store != nil {
			c.store(*g.Store, f.names(g.Store.LimitedBy), retentionRemedy(f.view, f.streams, ""))
		}
	}
}

func (c *checks) lag(f clusterFacts, group string, l wire.Lag) {
	name := f.names(l.Node)
	detail := fmt.Sprintf("it is %d entries behind", l.Entries)
	if l.CopyBytes > 0 {
		detail = fmt.Sprintf("it has %s of a copy of %s (%d %%)", setting.Rounded(l.SentBytes), setting.Rounded(l.CopyBytes), 100*l.SentBytes/l.CopyBytes)
	}
	remedy := "check its disk, its log and its link to the leader, or write less until it has caught up"
	if l.Error != "" {
		detail += ", and its last copy failed: " + l.Error
		remedy = "check its disk and its link to the leader, which keeps trying"
	}
	if !l.Stalled {
		c.add("replicas", wire.Warning, fmt.Sprintf("%s is catching up with the %s group: %s", name, group, detail), "keep all nodes running")
		return
	}
	c.add("replicas", wire.Critical, fmt.Sprintf("%s is not gaining on the %s group's leader: %s", name, group, detail), remedy)
}

func (c *checks) store(s wire.StoreStatus, smallest, retention string) {
	use := fmt.Sprintf("%s of the %s for which %s has room", setting.Rounded(s.Bytes), setting.Rounded(s.LimitBytes), smallest)
	const deleteData = "delete data (`covey app list` shows what each app stores)"
	switch {
	case s.MissingBytes > 0:
		c.add("store", wire.Critical, "the event store is full, so it refuses new data: it takes "+use,
			fmt.Sprintf("%s, or give %s over %s more disk space", deleteData, smallest, setting.Rounded(s.MissingBytes))+retention)
	case s.AlmostFull:
		c.add("store", wire.Warning, "the event store is almost full: it takes "+use, deleteData+", or enlarge the voters' disks"+retention)
	}
	c.pass("store", "the event store takes "+use)
}
