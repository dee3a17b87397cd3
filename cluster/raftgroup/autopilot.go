package raftgroup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/covey-dev/covey/internal/logadapt"
)

// maxTrailing is how many entries a healthy member may be behind.
const maxTrailing = 250

// manager assigns roles for the duration of one leadership. Autopilot monitors health
// and carries out the promotions, demotions and removals planned in votes.go or mirror.go. It never
// adds servers, so manager has its own loop for standbys.
type manager struct {
	g     *Group
	ctx   context.Context // canceled when leadership is lost
	pilot *autopilot.Autopilot
	probe *prober
	turn  int // rotates through the observers, so that a failing one cannot block the rest
}

var (
	_ autopilot.ApplicationIntegration = (*manager)(nil)
	_ autopilot.Promoter               = (*manager)(nil)
	_ autopilot.Raft                   = (*pilotRaft)(nil)
)

// manageMembers runs on the leader. It returns after leadership is lost and autopilot
// has stopped.
func (g *Group) manageMembers(ctx context.Context) {
	t := g.cfg.Timings
	if g.cfg.Mirror {
		t.Reconcile /= 4 // the group that chose the roles has waited already
	}
	m := &manager{g: g, ctx: ctx, probe: newProber(g)}
	defer m.probe.close()
	g.prober.Store(m.probe)
	defer g.prober.Store(nil)
	m.pilot = autopilot.New(&pilotRaft{Raft: g.raft, m: m}, m,
		autopilot.WithPromoter(m),
		autopilot.WithUpdateInterval(t.Health),
		autopilot.WithReconcileInterval(t.Reconcile),
		autopilot.WithLogger(logadapt.NewHCLog(g.log, "")))
	m.pilot.Start(ctx)
	defer func() { <-m.pilot.Stop() }()

	tick := time.NewTicker(t.Reconcile)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			m.reconcileStandbys()
		case <-ctx.Done():
			return
		}
	}
}

// changeContext returns the context for one role change, including its hooks.
func (m *manager) changeContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(m.ctx, 3*m.g.cfg.Timings.RPC)
}

// reconcileStandbys updates one address, or else removes and adds at most one standby.
func (m *manager) reconcileStandbys() {
	all := m.candidates(m.pilot.GetState())
	if all == nil {
		return
	}
	ctx, cancel := m.changeContext()
	defer cancel()
	if m.updateAddress(ctx, all) {
		return
	}
	remove, add := m.nextStandbys(ctx, all)
	if remove != "" {
		m.report(m.g.Remove(ctx, remove), remove)
	}
	if add != "" {
		m.report(m.g.AddStandby(ctx, m.g.server(add)), add)
	}
}

// nextStandbys returns a standby to remove and one to add. Either may be "".
func (m *manager) nextStandbys(ctx context.Context, all []candidate) (remove, add NodeID) {
	if m.g.cfg.Mirror {
		return mirrorStandbys(all)
	}
	for i := range all {
		all[i].healthy = all[i].healthy || all[i].role == Observer
	}
	if remove, add := planStandbys(all, m.g.cfg.Timings.Replace); remove == "" && add == "" {
		return "", "" // nothing to do even if every observer is reachable
	}
	m.pingObservers(ctx, all)
	return planStandbys(all, m.g.cfg.Timings.Replace)
}

// pingsPerRound is how many observers are pinged per round.
const pingsPerRound = 3

// pingObservers pings the next few observers and marks the reachable ones healthy.
func (m *manager) pingObservers(ctx context.Context, all []candidate) {
	var observers []int
	for i, c := range all {
		if c.role == Observer {
			all[i].healthy = false
			if !c.Avoid {
				observers = append(observers, i)
			}
		}
	}
	for n := range min(pingsPerRound, len(observers)) {
		c := &all[observers[(m.turn+n)%len(observers)]]
		pingCtx, cancel := context.WithTimeout(ctx, m.g.cfg.Timings.Dial)
		c.healthy = m.g.cfg.Mux.Ping(pingCtx, c.Addr, c.ID) == nil
		cancel()
	}
	m.turn++
}

// report logs a failed change, unless leadership was lost.
func (m *manager) report(err error, id NodeID) {
	if err != nil && m.ctx.Err() == nil {
		m.g.log.Warn().Err(err).Str("peer", string(id)).Msg("failed to change role")
	}
}

// updateAddress writes a member's new address to the Raft configuration. Config.Servers
// normally supplies it, but a member that restarts without a quorum needs this copy.
func (m *manager) updateAddress(ctx context.Context, all []candidate) bool {
	for _, member := range m.g.Members() {
		for _, c := range all {
			unknown := !c.known || c.Addr == ""
			if c.ID != member.ID || c.Addr == member.Addr || unknown {
				continue
			}
			if member.Role == Voter {
				m.report(m.g.AddVoter(ctx, c.Server), c.ID)
			} else {
				m.report(m.g.AddStandby(ctx, c.Server), c.ID)
			}
			return true
		}
	}
	return false
}

// candidates merges Config.Servers with autopilot's health data. If either is missing
// it returns nil, so that no decision is made.
func (m *manager) candidates(state *autopilot.State) []candidate {
	servers := m.g.cfg.Servers()
	if len(servers) == 0 || state == nil || state.Leader == "" {
		return nil
	}
	roles := make(map[NodeID]Role)
	for _, member := range m.g.Members() {
		roles[member.ID] = member.Role
	}
	all := make([]candidate, 0, len(servers)+len(roles))
	add := func(s Server, known bool) {
		c := candidate{Server: s, role: roles[s.ID], known: known, leader: s.ID == m.g.cfg.ID}
		if seen, ok := state.Servers[raft.ServerID(s.ID)]; ok {
			c.healthy = seen.Health.Healthy
			c.stable = seen.Health.IsStable(time.Now(), state.ServerStabilizationTime(m.AutopilotConfig()))
			c.unreachable = m.probe.unreachableFor(s.ID)
		}
		all = append(all, c)
		delete(roles, s.ID)
	}
	for _, s := range servers {
		add(s, true)
	}
	for id := range roles {
		add(Server{ID: id}, false)
	}
	return all
}

// AutopilotConfig implements autopilot.ApplicationIntegration.
func (m *manager) AutopilotConfig() *autopilot.Config {
	return &autopilot.Config{
		CleanupDeadServers:      true,
		LastContactThreshold:    2 * m.g.cfg.Timings.Heartbeat,
		MaxTrailingLogs:         maxTrailing,
		ServerStabilizationTime: m.g.cfg.Timings.Stable,
	}
}

// NotifyState implements autopilot.ApplicationIntegration.
func (m *manager) NotifyState(*autopilot.State) {}

// FetchServerStats implements autopilot.ApplicationIntegration.
func (m *manager) FetchServerStats(ctx context.Context, _ map[raft.ServerID]*autopilot.Server) map[raft.ServerID]*autopilot.ServerStats {
	return m.probe.probeAll(ctx)
}

// KnownServers implements autopilot.ApplicationIntegration. It reports every server as
// alive, because only the leader's own probes may declare one dead.
func (m *manager) KnownServers() map[raft.ServerID]*autopilot.Server {
	known := make(map[raft.ServerID]*autopilot.Server)
	add := func(s Server) {
		known[raft.ServerID(s.ID)] = &autopilot.Server{
			ID:          raft.ServerID(s.ID),
			Name:        string(s.ID),
			Address:     raft.ServerAddress(s.Addr),
			NodeStatus:  autopilot.NodeAlive,
			RaftVersion: raft.ProtocolVersionMax,
			IsLeader:    s.ID == m.g.cfg.ID,
			NodeType:    autopilot.NodeVoter,
		}
	}
	for _, s := range m.g.cfg.Servers() {
		add(s)
	}
	add(Server{ID: m.g.cfg.ID, Addr: m.g.cfg.Advertise})
	return known
}

// RemoveFailedServer implements autopilot.ApplicationIntegration. It is never called;
// see FilterFailedServerRemovals.
func (m *manager) RemoveFailedServer(*autopilot.Server) {}

// GetServerExt implements autopilot.Promoter.
func (m *manager) GetServerExt(*autopilot.Config, *autopilot.ServerState) any { return nil }

// GetStateExt implements autopilot.Promoter.
func (m *manager) GetStateExt(*autopilot.Config, *autopilot.State) any { return nil }

// GetNodeTypes implements autopilot.Promoter.
func (m *manager) GetNodeTypes(_ *autopilot.Config, s *autopilot.State) map[raft.ServerID]autopilot.NodeType {
	types := make(map[raft.ServerID]autopilot.NodeType, len(s.Servers))
	for id := range s.Servers {
		types[id] = autopilot.NodeVoter
	}
	return types
}

// IsPotentialVoter implements autopilot.Promoter.
func (m *manager) IsPotentialVoter(t autopilot.NodeType) bool { return t == autopilot.NodeVoter }

// CalculatePromotionsAndDemotions implements autopilot.Promoter.
func (m *manager) CalculatePromotionsAndDemotions(_ *autopilot.Config, s *autopilot.State) autopilot.RaftChanges {
	all := m.candidates(s)
	if m.g.cfg.Mirror {
		promote, demote, leader := mirrorVotes(all)
		return autopilot.RaftChanges{Promotions: serverIDs(promote), Demotions: serverIDs(demote), Leader: raft.ServerID(leader)}
	}
	chosen := 0
	if m.g.cfg.Voters != nil {
		chosen = m.g.cfg.Voters()
	}
	promote, demote := planVotes(all, chosen, m.g.cfg.Timings.Replace)
	return autopilot.RaftChanges{
		Promotions: serverIDs(promote),
		Demotions:  serverIDs(demote),
		Leader:     raft.ServerID(successor(all)),
	}
}

// FilterFailedServerRemovals implements autopilot.Promoter. It allows removing only
// non-voters that are no longer in Config.Servers; planVotes demotes such servers
// first. Being unreachable is never enough.
func (m *manager) FilterFailedServerRemovals(_ *autopilot.Config, _ *autopilot.State, f *autopilot.FailedServers) *autopilot.FailedServers {
	if len(m.g.cfg.Servers()) == 0 {
		return &autopilot.FailedServers{}
	}
	return &autopilot.FailedServers{StaleNonVoters: f.StaleNonVoters}
}

// checkMajority verifies that a promotion or demotion leaves a live majority. It probes
// the voters again, because one may have died since the plan was made.
func (m *manager) checkMajority(ctx context.Context, id NodeID, votes bool) error {
	ctx, cancel := context.WithTimeout(ctx, m.g.cfg.Timings.Dial)
	defer cancel()
	probed := m.probe.probeAll(ctx)
	voters := slices.DeleteFunc(m.g.Voters(), func(v NodeID) bool { return v == id })
	if votes {
		voters = append(voters, id)
	}
	alive := func(id NodeID) bool {
		stats, ok := probed[raft.ServerID(id)]
		return ok && stats.LastContact >= 0
	}
	if votes && !alive(id) {
		return fmt.Errorf("promote %s: it is unreachable or still catching up", id)
	}
	if !hasLiveMajority(voters, alive) {
		return fmt.Errorf("change the vote of %s: too few of the voters %v are reachable", id, voters)
	}
	return nil
}

// serverIDs converts node IDs to Raft server IDs.
func serverIDs(ids []NodeID) []raft.ServerID {
	out := make([]raft.ServerID, 0, len(ids))
	for _, id := range ids {
		out = append(out, raft.ServerID(id))
	}
	return out
}

// pilotRaft routes autopilot's changes through Group, so that they are serialized and
// run the hooks.
type pilotRaft struct {
	*raft.Raft
	m *manager
}

// AddVoter implements autopilot.Raft.
func (p *pilotRaft) AddVoter(id raft.ServerID, _ raft.ServerAddress, _ uint64, _ time.Duration) raft.IndexFuture {
	ctx, cancel := p.m.changeContext()
	defer cancel()
	if err := p.m.checkMajority(ctx, NodeID(id), true); err != nil {
		return doneFuture{err}
	}
	return doneFuture{p.m.g.AddVoter(ctx, p.m.g.server(NodeID(id)))}
}

// DemoteVoter implements autopilot.Raft.
func (p *pilotRaft) DemoteVoter(id raft.ServerID, _ uint64, _ time.Duration) raft.IndexFuture {
	ctx, cancel := p.m.changeContext()
	defer cancel()
	if err := p.m.checkMajority(ctx, NodeID(id), false); err != nil {
		return doneFuture{err}
	}
	return doneFuture{p.m.g.Demote(ctx, NodeID(id))}
}

// RemoveServer implements autopilot.Raft.
func (p *pilotRaft) RemoveServer(id raft.ServerID, _ uint64, _ time.Duration) raft.IndexFuture {
	ctx, cancel := p.m.changeContext()
	defer cancel()
	return doneFuture{p.m.g.Remove(ctx, NodeID(id))}
}

// LeadershipTransferToServer implements autopilot.Raft.
func (p *pilotRaft) LeadershipTransferToServer(id raft.ServerID, _ raft.ServerAddress) raft.Future {
	ctx, cancel := p.m.changeContext()
	defer cancel()
	return doneFuture{p.m.g.TransferLeadership(ctx, NodeID(id))}
}

// doneFuture is a future that has already completed.
type doneFuture struct{ err error }

// Error implements raft.Future.
func (e doneFuture) Error() error { return e.err }

// Index implements raft.IndexFuture. Autopilot does not use it.
func (e doneFuture) Index() uint64 { return 0 }
