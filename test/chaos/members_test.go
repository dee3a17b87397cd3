package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/covey-bench/grown"
)

// operations returns what an operator and failing disks do to the members, while other faults go on.
func operations() []fault {
	return []fault{
		{"destroy", 40 * time.Second, destroy},
		{"delete", 5 * time.Second, retire},
		{"destroy", 2 * time.Second, destroy},
		{"drain", 15 * time.Second, drain},
		{"voters", time.Minute, fiveVoters},
	}
}

// minDestroyed is how many disks a run of ten minutes or more must destroy.
const minDestroyed = 5

// persist repeats an operation until it succeeds, because other faults can make it fail.
func (c *cluster) persist(what string, do func(context.Context) error) {
	all, cancel := context.WithTimeout(context.Background(), 2*waitTimeout)
	defer cancel()
	for {
		ctx, cancel := context.WithTimeout(all, 45*time.Second)
		err := do(ctx)
		if cancel(); err == nil {
			return
		}
		c.journal.note("%s: %.300v", what, err)
		if wait(all, time.Second); all.Err() != nil {
			c.t.Errorf("%s: %v", what, err)
			return
		}
	}
}

// longCopy returns about how long a copy of the store takes, or 0 if it fits between two faults.
func (c *cluster) longCopy() time.Duration {
	return c.link.carry(2 * grown.ValueBytes * int64(c.data.Items)).Truncate(10 * time.Second)
}

// spareLongCopy waits for the end of a long copy. Each change of leader restarts it, so it would never end otherwise.
func (c *cluster) spareLongCopy(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*c.longCopy())
	defer cancel()
	for ctx.Err() == nil && slices.ContainsFunc(c.eventsGroup().Behind, func(l wire.Lag) bool { return l.CopyBytes > 0 }) {
		wait(ctx, time.Second)
	}
}

// lockDisks tries to lock c.damaging. Long copies get at most a third of a run.
func (c *cluster) lockDisks() bool {
	if !c.damaging.TryLock() {
		return false
	}
	if time.Since(c.lastLoss) < 3*c.longCopy() {
		c.damaging.Unlock()
		return false
	}
	return true
}

// claimDisk locks c.damaging and returns the status, if that says that a node may fail. Otherwise it
// returns nil. The lock is needed because the status cannot know of damage that no node has read yet.
func (c *cluster) claimDisk() *wire.Status {
	if !c.lockDisks() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if status, err := c.admin.Status(ctx); err == nil && status.FaultTolerance > 0 {
		c.lastLoss = time.Now()
		return status
	}
	c.damaging.Unlock()
	return nil
}

// destroy takes the status at its word: if a node may fail, it destroys any one with its disk. The
// machine then joins as a new node, before or after the old one is deleted. That never needs --force.
func destroy(s *nemesis) (func(), string) {
	c, m := s.cluster, s.victim()
	status := c.claimDisk()
	if status == nil {
		return nil, ""
	}
	s.check(m.destroy())
	deleteFirst := s.rand.IntN(2) == 0 && !s.brief
	return func() {
		defer c.damaging.Unlock()
		if deleteFirst {
			c.deleteOthers(m, "")
		}
		c.replace(m)
	}, m.name + ", with " + status.Data.String()
}

// retire deletes a running node and then destroys its disk. The machine joins again as a new node.
func retire(s *nemesis) (func(), string) {
	c, m := s.cluster, s.victim()
	if !c.lockDisks() {
		return nil, ""
	}
	c.lastLoss = time.Now()
	c.journal.note("deleting %s", m.name)
	m.deleted.Store(true)
	c.deleteOthers(m, "")
	s.check(m.destroy())
	return func() {
		defer c.damaging.Unlock()
		c.replace(m)
	}, m.name
}

// replace joins a destroyed machine, and deletes the nodes that it was before.
func (c *cluster) replace(m *machine) {
	c.rejoin(m)
	c.deleteFormer(m)
}

func (c *cluster) rejoin(m *machine) {
	c.persist("join "+m.name, func(ctx context.Context) error {
		token, err := c.admin.CreateJoinToken(ctx, wire.JoinTokenRequest{})
		if err != nil {
			return err
		}
		// An earlier attempt has no vote yet: a node that never became ready has not caught up.
		if err := errors.Join(m.destroy(), m.join(token.Token)); err != nil {
			return err
		}
		for ; c.ready(m) != nil; wait(ctx, 200*time.Millisecond) {
			if ctx.Err() != nil || m.exited() { // a join fails across a partition
				return errors.Join(errors.New("the node did not become ready"), c.ready(m))
			}
		}
		return m.joined()
	})
}

func (c *cluster) deleteFormer(m *machine) {
	var id string
	own := c.client(m)
	defer own.Close()
	c.persist("identify "+m.name, func(ctx context.Context) error {
		status, err := own.Status(ctx)
		if err == nil {
			id = status.Node
		}
		return err
	})
	c.journal.count("join")
	c.deleteOthers(m, id)
}

// deleteOthers deletes the members that have a machine's name, except for one.
func (c *cluster) deleteOthers(m *machine, keep string) {
	if len(c.nodes) == 3 { // see skew
		c.skewed.Lock()
		defer c.skewed.Unlock()
	}
	c.persist("delete "+m.name, func(ctx context.Context) error {
		// A cut-off node may not know every member, but a write waits for the node that takes it.
		_, err := c.admin.CreateJoinToken(ctx, wire.JoinTokenRequest{})
		if err != nil {
			return err
		}
		nodes, err := c.admin.Nodes(ctx)
		for _, n := range slices.DeleteFunc(nodes, func(n wire.NodeStatus) bool { return n.Name != m.name || n.ID == keep }) {
			err = errors.Join(err, c.admin.RemoveNode(ctx, n.ID, false, nil))
		}
		return err
	})
}

// drain takes a node out of service for a while.
func drain(s *nemesis) (func(), string) {
	m := s.victim()
	set := func(on bool) {
		s.cluster.persist(fmt.Sprint("drain ", m.name, " ", on), func(ctx context.Context) error { return s.cluster.admin.Drain(ctx, m.name, on) })
	}
	set(true)
	return func() { set(false) }, m.name
}

// fiveVoters switches between three and five voters, which then lasts through other operations.
func fiveVoters(s *nemesis) (func(), string) {
	c := s.cluster
	if len(c.nodes) < 5 {
		return nil, ""
	}
	c.voters = 8 - c.voters
	c.persist("choose the voters", func(ctx context.Context) error {
		return c.admin.SetVoters(ctx, wire.VotersRequest{Voters: uint32(c.voters)})
	})
	return func() {}, fmt.Sprint(c.voters)
}

// checkData fails the test unless every blob regains its copies.
func (c *cluster) checkData(cl *client.Client) {
	c.persist("regain all copies", func(ctx context.Context) error {
		status, err := cl.Status(ctx)
		if err == nil && status.Data != nil && status.Data.Lost > 0 {
			report, err := cl.Lost(ctx)
			c.t.Errorf("%v: %+v, %v", status.Data, report, err)
		} else if err == nil && (status.Data == nil || status.Data.UnderReplicated+status.Data.Unavailable > 0) {
			err = errors.New(status.Data.String())
		}
		return err
	})
}
