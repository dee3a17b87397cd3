package state

import (
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// Member is one node of the cluster as the state knows it; whether it is
// reachable right now is not part of it. Shared: do not change it.
type Member struct {
	ID NodeID
	// Name is for people. Two nodes may have the same one: a machine whose disk
	// was wiped joins with a new id and its old host name.
	Name string
	// Addresses are host:port, as others reach the node. They change when it
	// moves.
	APIAddress    string
	PeerAddress   string
	GossipAddress string
	// OS and Arch are Go's names of them.
	OS, Arch    string
	CPUs        int
	MemoryBytes uint64
	// Runtimes are those that the node can host.
	Runtimes []string
	// SandboxLevel is what the node detected about itself at its last start.
	SandboxLevel int
	// Labels are what its operator says of it. Read-only.
	Labels map[string]string
	// Role is what the node does in the control group; kept by SetRole.
	Role clusterpb.Role
	// Draining members get no share of anything.
	Draining bool
	// FeatureLevel is the highest that the node's release understands.
	FeatureLevel uint32
	// Joined is the state time of the first PutMember.
	Joined time.Time
}

// Tombstone remembers a removed node: its id stays burned.
type Tombstone struct {
	ID      NodeID
	Name    string
	Removed time.Time
}

// Eligible reports whether the node is able to run a version with that
// configuration: runtime, sandbox level, labels, and code for its machine. Draining
// and reachability are the caller's business.
func (m *Member) Eligible(cfg *clusterpb.VersionConfig) bool {
	return slices.Contains(m.Runtimes, cfg.GetRuntime()) &&
		m.SandboxLevel >= int(cfg.GetMinSandbox()) &&
		m.Artifact(cfg) != nil && m.placed(cfg)
}

// placed reports whether the node has the labels that a version asks for.
func (m *Member) placed(cfg *clusterpb.VersionConfig) bool {
	for name, value := range cfg.GetNodeSelector() {
		if has, ok := m.Labels[name]; !ok || has != value {
			return false
		}
	}
	return true
}

// Artifact returns the code that this node would run, or nil. An exact match
// goes before one that fits every machine.
func (m *Member) Artifact(cfg *clusterpb.VersionConfig) *clusterpb.Artifact {
	return SelectArtifact(cfg, m.OS, m.Arch)
}

// SelectArtifact returns the code of a version for a machine, or nil. An exact
// match goes before one that fits every machine.
func SelectArtifact(cfg *clusterpb.VersionConfig, os, arch string) *clusterpb.Artifact {
	var best *clusterpb.Artifact
	score := -1
	for _, a := range cfg.GetArtifacts() {
		if (a.GetOs() != "" && a.GetOs() != os) || (a.GetArch() != "" && a.GetArch() != arch) {
			continue
		}
		s := 0
		if a.GetOs() != "" {
			s++
		}
		if a.GetArch() != "" {
			s++
		}
		if s > score {
			best, score = a, s
		}
	}
	return best
}

// memberFromPB shares runtimes and labels with the message, which nobody changes
// after it was decoded.
func memberFromPB(p *clusterpb.Member) *Member {
	return &Member{
		ID: NodeID(p.GetId()), Name: p.GetName(),
		APIAddress: p.GetApiAddress(), PeerAddress: p.GetPeerAddress(), GossipAddress: p.GetGossipAddress(),
		OS: p.GetOs(), Arch: p.GetArch(), CPUs: int(p.GetCpus()), MemoryBytes: p.GetMemoryBytes(),
		Runtimes: p.GetRuntimes(), SandboxLevel: int(p.GetSandboxLevel()),
		Role: p.GetRole(), Draining: p.GetDraining(), FeatureLevel: p.GetFeatureLevel(),
		Labels: p.GetLabels(), Joined: fromMillis(p.GetJoinedUnixMs()),
	}
}

func (m *Member) toPB() *clusterpb.Member {
	return &clusterpb.Member{
		Id: string(m.ID), Name: m.Name,
		ApiAddress: m.APIAddress, PeerAddress: m.PeerAddress, GossipAddress: m.GossipAddress,
		Os: m.OS, Arch: m.Arch, Cpus: uint32(m.CPUs), MemoryBytes: m.MemoryBytes,
		Runtimes: m.Runtimes, SandboxLevel: uint32(m.SandboxLevel),
		Role: m.Role, Draining: m.Draining, FeatureLevel: m.FeatureLevel, JoinedUnixMs: millis(m.Joined),
		Labels: m.Labels,
	}
}

// noMember is the refusal for an id that is not, or not yet, a member's.
func noMember(id NodeID) *clusterpb.Refusal {
	return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "node %q is not a member", clip(string(id)))
}

// putMember adds a node or renews what is known about it. A removed id stays
// out whatever it says: a wiped or stolen disk must not vote twice.
func (d txn) putMember(p *clusterpb.Member) *clusterpb.Refusal {
	if err := checkMember(p); err != nil {
		return invalid("%v", err)
	}
	id := NodeID(p.GetId())
	if d.Removed(id) {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_REMOVED,
			"node id %s was removed from this cluster and is not accepted again: join with an empty data directory", id)
	}
	if p.GetFeatureLevel() < d.level {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LEVEL,
			"the cluster is at feature level %d, the node knows %d: upgrade the node", d.level, p.GetFeatureLevel())
	}
	m := memberFromPB(p)
	m.Role, m.Draining, m.Joined = clusterpb.Role_ROLE_OBSERVER, false, d.Time()
	if old := d.Member(id); old != nil {
		m.Role, m.Draining, m.Joined = old.Role, old.Draining, old.Joined
	} else if d.members.Len() >= maxMembers {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "the cluster has %d members already", maxMembers)
	}
	d.setMember(m)
	return nil
}

// removeMember is an operator's act. Removing twice is one removal, so that an
// unanswered request may be sent again. Places of the node stay in assignments
// until the planner cuts them anew; a place of a node that is gone harms nobody.
func (d txn) removeMember(id NodeID) *clusterpb.Refusal {
	m := d.Member(id)
	if m == nil {
		if d.Removed(id) {
			return nil
		}
		return noMember(id)
	}
	d.members, _, _ = d.members.Delete([]byte(id))
	d.removed, _, _ = d.removed.Insert([]byte(id), &Tombstone{ID: id, Name: m.Name, Removed: d.Time()})
	// Its reports can no longer come: no connection of its is accepted.
	d.marks, _ = d.marks.DeletePrefix([]byte(string(id) + "/"))
	return nil
}

// setRole only writes down what the control group decided; it moves no vote.
// Unknown roles are refused: a later release raises the feature level for one.
func (d txn) setRole(id NodeID, role clusterpb.Role) *clusterpb.Refusal {
	switch role {
	case clusterpb.Role_ROLE_OBSERVER, clusterpb.Role_ROLE_STANDBY, clusterpb.Role_ROLE_VOTER:
	default:
		return invalid("role %d is not a role", role)
	}
	return d.changeMember(id, func(m *Member) { m.Role = role })
}

// setDraining leaves assignments to the planner, which sees the new view.
func (d txn) setDraining(id NodeID, draining bool) *clusterpb.Refusal {
	return d.changeMember(id, func(m *Member) { m.Draining = draining })
}

// changeMember changes a copy: older views share the member that was.
func (d txn) changeMember(id NodeID, change func(*Member)) *clusterpb.Refusal {
	old := d.Member(id)
	if old == nil {
		return noMember(id)
	}
	m := *old
	change(&m)
	d.setMember(&m)
	return nil
}

func (d txn) setMember(m *Member) {
	d.members, _, _ = d.members.Insert([]byte(m.ID), m)
}

// checkMember bounds what a joining node says of itself. Its certificate proves
// the id; the rest is its own claim and must only do no harm here.
func checkMember(m *clusterpb.Member) error {
	p := new(problems)
	if err := checkID("id", m.GetId()); err != nil {
		p.found = append(p.found, err)
	}
	p.check(len(m.GetName()) <= 253, "name has %d bytes, at most 253 are allowed", len(m.GetName()))
	p.check(len(m.GetRuntimes()) <= 32, "runtimes: %d, at most 32 are allowed", len(m.GetRuntimes()))
	for _, r := range m.GetRuntimes() {
		p.check(isWord(r, maxName), "runtimes: %q is not a runtime's name", clip(r))
	}
	for _, a := range []string{m.GetApiAddress(), m.GetPeerAddress(), m.GetGossipAddress(), m.GetOs(), m.GetArch()} {
		p.check(len(a) <= 300, "an address or machine has %d bytes, at most 300 are allowed", len(a))
	}
	p.check(m.GetCpus() <= 1<<20, "cpus is %d, at most %d are allowed", m.GetCpus(), 1<<20)
	p.nodeLabels("labels", m.GetLabels())
	return p.err()
}

// eligible returns the members that may be given a share of a version, by id.
func (d txn) eligible(cfg *clusterpb.VersionConfig) []NodeID {
	var ids []NodeID
	for m := range all(d.members, "") {
		if !m.Draining && m.Eligible(cfg) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}
