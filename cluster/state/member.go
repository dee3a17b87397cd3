package state

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/feature"
)

// ZoneLabel is the node label that names a failure domain, such as a rack or a data center.
const ZoneLabel = "zone"

// Member is a node's record in the state, which does not include liveness. It is shared
// and must not be modified.
type Member struct {
	ID NodeID
	// Name is a display name and need not be unique. A wiped machine rejoins with a new
	// ID and its old host name.
	Name string
	// The advertised addresses, as host:port. They can change.
	APIAddress    string
	PeerAddress   string
	GossipAddress string
	// OS and Arch are GOOS and GOARCH values.
	OS, Arch    string
	CPUs        int
	MemoryBytes uint64
	// Runtimes lists the runtimes that the node can host.
	Runtimes []string
	// Versions holds the versions of their interpreters, by runtime. Read-only.
	Versions map[string]string
	// SandboxLevel is the level that the node detected at its last start.
	SandboxLevel int
	// Network says whether the node enforces network rules.
	Network clusterpb.NetworkMode
	// Addresses lists the machine's IP addresses. Read-only.
	Addresses []string
	// Labels come from the node's join or from an admin. A node cannot change its own, because they
	// decide whose secrets it may open. Read-only.
	Labels map[string]string
	// Role is the node's role in the control group, as recorded by SetRole.
	Role clusterpb.Role
	// EventsVoter is set while the node votes in the events group, and shortly before and after.
	EventsVoter bool
	// Kind limits the node's role, and says whether it stores data.
	Kind NodeKind
	// Draining members get no shares.
	Draining bool
	// Leaving members are being deleted. They are also draining, and get no new blobs.
	Leaving bool
	// Features lists the features that the node's build knows. It is sorted and read-only.
	Features []string
	// Joined is the state time of the first PutMember.
	Joined time.Time
}

// Tombstone records a removed node, whose ID stays barred.
type Tombstone struct {
	ID      NodeID
	Name    string
	Removed time.Time
}

// Eligible reports whether the node has the runtime, interpreter, sandbox level, network, labels and
// platform that cfg requires. It ignores draining and reachability.
func (m *Member) Eligible(cfg *clusterpb.VersionConfig) bool {
	code := m.Artifact(cfg)
	runs := m.hasRuntime(cfg) && code != nil && m.Interpreter(code.GetInterpreter()) == code.GetInterpreter()
	confines := m.SandboxLevel >= int(cfg.GetMinSandbox()) && m.ServesNetwork(cfg)
	return runs && confines && m.matchesSelector(cfg)
}

// matchesSelector reports whether the node matches cfg's node selector.
func (m *Member) matchesSelector(cfg *clusterpb.VersionConfig) bool {
	for name, value := range cfg.GetNodeSelector() {
		if has, ok := m.Labels[name]; !ok || has != value {
			return false
		}
	}
	return true
}

// Code is what has artifacts: the configuration of a version, or the image of a runtime.
type Code interface{ GetArtifacts() []*clusterpb.Artifact }

// Artifact returns the code that this node would run, or nil. See SelectArtifact.
func (m *Member) Artifact(cfg Code) *clusterpb.Artifact {
	return SelectArtifact(cfg, m.OS, m.Arch)
}

// SelectArtifact returns a version's code for a platform, or nil. The most specific
// match wins.
func SelectArtifact(cfg Code, os, arch string) *clusterpb.Artifact {
	var best *clusterpb.Artifact
	score := -1
	for _, a := range cfg.GetArtifacts() {
		otherOS := a.GetOs() != "" && a.GetOs() != os
		otherArch := a.GetArch() != "" && a.GetArch() != arch
		if otherOS || otherArch {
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
			best = a
			score = s
		}
	}
	return best
}

// memberFromPB converts p. The result shares p's runtimes and labels.
func memberFromPB(p *clusterpb.Member) *Member {
	return &Member{
		ID: NodeID(p.GetId()), Name: p.GetName(),
		APIAddress: p.GetApiAddress(), PeerAddress: p.GetPeerAddress(), GossipAddress: p.GetGossipAddress(),
		OS: p.GetOs(), Arch: p.GetArch(), CPUs: int(p.GetCpus()), MemoryBytes: p.GetMemoryBytes(),
		Runtimes: p.GetRuntimes(), SandboxLevel: int(p.GetSandboxLevel()), Network: p.GetNetwork(), Addresses: p.GetAddresses(),
		Role: p.GetRole(), Draining: p.GetDraining(), Leaving: p.GetLeaving(), Features: p.GetFeatures(),
		Labels: p.GetLabels(), Versions: p.GetVersions(), Joined: fromMillis(p.GetJoinedUnixMs()),
		EventsVoter: p.GetEventsVoter(), Kind: kindOf(p),
	}
}

func (m *Member) toPB() *clusterpb.Member {
	return &clusterpb.Member{
		Id: string(m.ID), Name: m.Name,
		ApiAddress: m.APIAddress, PeerAddress: m.PeerAddress, GossipAddress: m.GossipAddress,
		Os: m.OS, Arch: m.Arch, Cpus: uint32(m.CPUs), MemoryBytes: m.MemoryBytes,
		Runtimes: m.Runtimes, SandboxLevel: uint32(m.SandboxLevel), Network: m.Network, Addresses: m.Addresses,
		Role: m.Role, Draining: m.Draining, Leaving: m.Leaving, Features: m.Features, JoinedUnixMs: millis(m.Joined),
		Labels: m.Labels, Versions: m.Versions, EventsVoter: m.EventsVoter,
		NeverVote: m.Kind == NonVotingNode, Ephemeral: m.Ephemeral(),
	}
}

// noMember returns the refusal for an unknown node.
func noMember(id NodeID) *clusterpb.Refusal {
	return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "node %q is not a member", clip(string(id)))
}

// PreviewMember returns the result that a PutMember command would have in v.
func (v *View) PreviewMember(cmd *clusterpb.Command) *clusterpb.Result {
	if res := v.Admit(cmd, nil); res != nil {
		return res
	}
	next := *v
	next.bounds = completeBounds(v.Bounds(cmd))
	return &clusterpb.Result{Refusal: txn{&next}.putMember(cmd.GetPutMember())}
}

// putMember adds or updates a node. It always refuses a removed ID, so that a wiped or
// stolen disk cannot vote twice.
func (tx txn) putMember(op *clusterpb.PutMember) *clusterpb.Refusal {
	p := op.GetMember()
	id := NodeID(p.GetId())
	if op.GetExisting() && tx.Member(id) == nil {
		return noMember(id)
	}
	if tx.Removed(id) {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_REMOVED,
			"node id %s was removed from this cluster and cannot be reused: join with an empty data directory", id)
	}
	if feature.Missing(tx.features, p.GetFeatures()) != nil {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_UPGRADE, "upgrade the node: the cluster uses features that its build lacks")
	}
	m := memberFromPB(p)
	m.Role = clusterpb.Role_ROLE_OBSERVER
	m.Draining = false
	m.Leaving = false
	m.Joined = tx.Time()
	m.EventsVoter = false
	if old := tx.Member(id); old != nil {
		m.Role = old.Role
		m.Draining = old.Draining
		m.Leaving = old.Leaving
		m.Joined = old.Joined
		m.Labels = old.Labels
		m.Kind = old.Kind
		m.EventsVoter = old.EventsVoter
	} else if tx.members.Len() >= int(tx.bounds.GetMembers()) {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "the cluster has reached its limit of %d members", tx.bounds.GetMembers())
	}
	tx.setMember(m)
	return nil
}

// removeMember removes a node, and is idempotent for one that it bars. The node's shares harmlessly remain in
// assignments until the planner recomputes them.
func (tx txn) removeMember(id, proposer NodeID) *clusterpb.Refusal {
	m := tx.Member(id)
	if m == nil {
		if tx.Removed(id) {
			return nil
		}
		return noMember(id)
	}
	tx.members = tx.members.Delete([]byte(id))
	if m.Ephemeral() && !m.Leaving {
		tx.depart(id)
	} else {
		tx.removed = tx.removed.Insert([]byte(id), &Tombstone{ID: id, Name: m.Name, Removed: tx.Time()})
	}
	if m.Ephemeral() {
		tx.reclaimShares(id, proposer == id && !m.Leaving)
	}
	// A removed node cannot connect, so it sends no more usage reports.
	tx.marks = tx.marks.DeletePrefix([]byte(string(id) + "/"))
	return nil
}

// setRole records a role that the control group has already assigned.
func (tx txn) setRole(id NodeID, role clusterpb.Role) *clusterpb.Refusal {
	switch role {
	case clusterpb.Role_ROLE_OBSERVER, clusterpb.Role_ROLE_STANDBY, clusterpb.Role_ROLE_VOTER:
	default:
		return invalid("unknown role %d", role)
	}
	return tx.changeMember(id, func(m *Member) { m.Role = role })
}

// setDraining sets the flags. The planner then moves the node's shares.
func (tx txn) setDraining(op *clusterpb.SetDraining) *clusterpb.Refusal {
	id := NodeID(op.GetId())
	if op.GetLeaving() {
		if refusal := tx.checkOtherVoter(id); refusal != nil {
			return refusal
		}
	}
	return tx.changeMember(id, func(m *Member) {
		m.Draining = op.GetDraining()
		m.Leaving = op.GetDraining() && (m.Leaving || op.GetLeaving())
	})
}

// checkOtherVoter refuses unless another node can take a node's vote.
func (tx txn) checkOtherVoter(id NodeID) *clusterpb.Refusal {
	others := slices.DeleteFunc(tx.PermanentMembers(), func(m *Member) bool { return m.ID == id || m.Leaving })
	switch {
	case len(others) == 0:
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "no other permanent node would be left; join one first")
	case !slices.ContainsFunc(others, (*Member).MayVote):
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_IN_USE, "no other node may vote; join one, or run `covey node update %s --never-vote=false`", others[0].Name)
	}
	return nil
}

// updateMember applies an admin's changes.
func (tx txn) updateMember(op *clusterpb.UpdateMember) *clusterpb.Refusal {
	id := NodeID(op.GetId())
	old := tx.Member(id)
	if old == nil {
		return noMember(id)
	}
	m := *old
	m.Labels = updatedLabels(old.Labels, op)
	if limit := int(tx.bounds.GetNodeLabels()); len(m.Labels) > max(limit, len(old.Labels)) {
		return invalid("labels: %d labels, at most %d are allowed", len(m.Labels), limit)
	}
	switch {
	case op.NeverVote == nil:
	case m.Ephemeral():
		return invalid("%s is ephemeral, so it never votes; to keep the machine, join it with a token that is not ephemeral", m.Name)
	case op.GetNeverVote():
		m.Kind = NonVotingNode
	default:
		m.Kind = VotingNode
	}
	tx.setMember(&m)
	if op.GetNeverVote() {
		return tx.checkOtherVoter(id)
	}
	return nil
}

func updatedLabels(old map[string]string, op *clusterpb.UpdateMember) map[string]string {
	labels := map[string]string{}
	maps.Copy(labels, old)
	maps.Copy(labels, op.GetSetLabels())
	for _, name := range op.GetRemoveLabels() {
		delete(labels, name)
	}
	return labels
}

// changeMember modifies a copy, because older views share the original.
func (tx txn) changeMember(id NodeID, change func(*Member)) *clusterpb.Refusal {
	old := tx.Member(id)
	if old == nil {
		return noMember(id)
	}
	m := *old
	change(&m)
	tx.setMember(&m)
	return nil
}

func (tx txn) setMember(m *Member) {
	tx.members = tx.members.Insert([]byte(m.ID), m)
}

// checkMember limits the size of a member record. Only the ID is authenticated; the
// rest is self-reported.
func checkMember(m *clusterpb.Member) error {
	p := new(problems)
	if err := checkID("id", m.GetId()); err != nil {
		p.errs = append(p.errs, err)
	}
	p.check(len(m.GetName()) <= 253, "name has %d bytes, at most 253 are allowed", len(m.GetName()))
	p.check(len(m.GetRuntimes()) <= 32, "runtimes: %d, at most 32 are allowed", len(m.GetRuntimes()))
	for _, r := range m.GetRuntimes() {
		p.check(isWord(r, maxName), "runtimes: %q is not a valid runtime name", clip(r))
	}
	p.check(len(m.GetAddresses()) <= MaxNodeAddresses, "addresses: %d, at most %d are allowed", len(m.GetAddresses()), MaxNodeAddresses)
	for _, a := range append([]string{m.GetApiAddress(), m.GetPeerAddress(), m.GetGossipAddress(), m.GetOs(), m.GetArch()}, m.GetAddresses()...) {
		p.check(len(a) <= 300, "an address or platform has %d bytes, at most 300 are allowed", len(a))
	}
	// Escape sequences could hide the node from an operator's terminal.
	shown := m.GetName() + m.GetApiAddress() + m.GetPeerAddress() + m.GetGossipAddress() + m.GetOs() + m.GetArch() + strings.Join(m.GetAddresses(), "")
	p.check(!strings.ContainsFunc(shown, func(c rune) bool { return !strconv.IsPrint(c) }), "the name, an address or the platform has characters that are not printable")
	p.check(m.GetCpus() <= 1<<20, "cpus is %d, at most %d are allowed", m.GetCpus(), 1<<20)
	p.check(slices.IsSorted(m.GetFeatures()), "features are not sorted")
	p.check(len(strings.Join(m.GetFeatures(), "\n")) <= maxFeatureBytes, "features have more than %d bytes", maxFeatureBytes)
	p.nodeLabels("labels", m.GetLabels())
	p.nodeLabels("versions", m.GetVersions())
	return p.err()
}

// eligible returns the members that may get a share of a version, sorted by ID.
func (tx txn) eligible(cfg *clusterpb.VersionConfig) []NodeID {
	return ShareHolders(slices.DeleteFunc(tx.Members(), func(m *Member) bool { return m.Draining || !m.Eligible(cfg) }))
}

// NodeNames returns the sorted names of some members. An ID stands in for a name that is unknown or
// not unique.
func (v *View) NodeNames(ids []string) []string {
	names := slices.Clone(ids)
	members := v.Members()
	for i, id := range ids {
		m := v.Member(NodeID(id))
		if m != nil && !slices.ContainsFunc(members, func(other *Member) bool { return other != m && other.Name == m.Name }) {
			names[i] = m.Name
		}
	}
	slices.Sort(names)
	return names
}
