package inspect

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/blob/clusterstore"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor/runtimes"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// clockWarning is the clock skew that triggers a warning.
	clockWarning = 500 * time.Millisecond
	// diskWarning is the free space below which there is a warning.
	diskWarning = 1 << 30
)

// readiness holds the facts that decide whether a node should get traffic. Gathering them takes no I/O.
type readiness struct {
	self                            *state.Member // nil unless it is a member
	stopping                        bool
	controlStuck, eventsStuck       error
	controlMismatch, eventsMismatch *raftgroup.Mismatch
}

// nodeFacts is what a node knows about its own health.
type nodeFacts struct {
	readiness
	damagedIn        string // the directory with replaced replicas, if any
	leadsWithoutKeys bool
	diskFree         int64
	standbyNeeds     int64 // the free bytes that it would need as a voter
	slowDisk         bool
	clockOffset      time.Duration
	detours          []*state.Member
	delayedVoters    []string
	cutOffFrom       *state.Member // a leader
	blobStore        *clusterstore.Status
	sandbox          sandbox.Description
	networkProblem   string
	unseen           []string
	instanceWarnings []error
	ignoredStore     error
}

// checkReadiness returns the checks that a ready node must pass. A full disk or a lost quorum is
// not among them, because deployed functions keep working.
func checkReadiness(f readiness) (c checks) {
	switch {
	case f.self == nil:
		c.add("member", wire.Critical, "it is not a member of the cluster", seeLog)
	case f.stopping:
		c.add("draining", wire.Warning, "it is stopping", "wait until its calls have finished")
	case f.self.Draining:
		c.add("draining", wire.Warning, "it is drained", "to use it again, run `covey node resume "+f.self.Name+"`")
	}
	c.pass("member", "it is a member of the cluster")
	stuck := func(err error, what string) {
		if err != nil {
			problem, remedy := errdefs.Explain(err, seeLog+"; fix the cause and restart it, or replace the node")
			c.add("replicas", wire.Critical, "it no longer follows "+what+": "+problem, remedy)
		}
	}
	stuck(f.controlStuck, "the cluster's state")
	stuck(f.eventsStuck, "the events group")
	mismatch := func(m *raftgroup.Mismatch, group, dirs string) {
		if m != nil && m.Outvoted {
			c.add("replicas", wire.Critical, fmt.Sprintf("state hash mismatch in the %s group at index %d", group, m.Index),
				"stop this node, move "+dirs+" out of its data directory and start it again")
		}
	}
	mismatch(f.controlMismatch, "control", "raft/control and state")
	mismatch(f.eventsMismatch, "events", "raft/events")
	c.pass("replicas", "its state matches the voters'")
	return c
}

// checkNode returns all checks of one node. It is a pure function of the facts and the node's settings.
func checkNode(cfg *Config, f nodeFacts) checks {
	c := checkReadiness(f.readiness)
	if f.leadsWithoutKeys { // as after a recovery on a standby
		c.add("keys", wire.Critical, "it lacks the cluster's keys, so it can neither open secrets nor admit nodes",
			"copy keys/ca.key and keys/kek from a former voter and restart it, or restore a backup into a new cluster")
	}
	c.storage(cfg, f)
	offset := fmt.Sprintf("its clock is %v from the voters' time", f.clockOffset.Abs().Round(time.Millisecond))
	if f.clockOffset.Abs() > clockWarning {
		c.add("clock", wire.Warning, offset, "synchronize it, for example with `timedatectl set-ntp true`")
	}
	c.pass("clock", offset)
	for _, m := range f.detours {
		c.add("links", wire.Warning, "reaches "+m.Name+" only through other nodes", checkNetwork)
	}
	for _, name := range f.delayedVoters {
		c.add("links", wire.Warning, "its link to the voter "+name+" is full and has a long queue, which can cause elections", shortenQueue)
	}
	if f.cutOffFrom != nil {
		c.add("links", wire.Critical, "cannot write, because it cannot connect to the leader "+f.cutOffFrom.Name, checkNetwork)
	}
	c.errors("instances", wire.Warning, f.instanceWarnings...)
	c.errors("settings", wire.Warning, f.ignoredStore)
	if flags := ignoredFlags(cfg, f.self); flags != "" {
		c.add("settings", wire.Warning, "it ignores"+flags+", because only an admin can change that after the join",
			"run `covey node update "+f.self.Name+flags+"`, or correct the node's configuration")
	}
	if len(f.unseen) > 0 {
		c.add("sandbox", wire.Warning, "its functions lack the settings of packages that were installed after its start: "+strings.Join(f.unseen, ", "), "restart the node")
	}
	if f.networkProblem != "" {
		severity := wire.Critical
		if cfg.Network == clusterpb.NetworkMode_NETWORK_MODE_UNRESTRICTED {
			severity = wire.Warning
		}
		c.add("network", severity, "it "+NetworkWarning(cfg.Network), "fix the cause and restart the node: "+f.networkProblem)
	}
	for _, text := range f.sandbox.Warnings {
		c.add("sandbox", wire.Warning, text, f.sandbox.Remedy)
	}
	c.pass("sandbox", "level "+f.sandbox.Level.String())
	c.pass("runtimes", strings.Join(withVersions(cfg.Runtimes.Names(), cfg.Runtimes.Versions()), ", "))
	for _, name := range slices.Sorted(maps.Keys(cfg.Runtimes.Missing)) {
		err := cfg.Runtimes.Missing[name]
		if !errors.Is(err, runtimes.ErrNotInstalled) {
			c.add("runtime "+name, wire.Warning, fmt.Sprintf("runtime %s is not available: %v", name, err), "fix the cause and restart the node")
		}
		c.pass("runtime "+name, err.Error())
	}
	return c
}

// storage checks a node's disk, and the S3 store if there is one.
func (c *checks) storage(cfg *Config, f nodeFacts) {
	const makeRoom = "free some space, delete data or shorten a retention; `covey app list` shows what each app stores"
	free := fmt.Sprintf("%d MiB free in %s", f.diskFree>>20, cfg.DataDir)
	if f.diskFree < cfg.DiskWatermark {
		c.add("disk", wire.Critical, "its disk is full, so it has no room for new data: "+free+", and it needs "+setting.Rounded(cfg.DiskWatermark), makeRoom)
	} else if f.diskFree < f.standbyNeeds {
		c.add("disk", wire.Warning, "if it becomes a voter, it will lack room for the event store: "+free, "give it "+setting.Rounded(f.standbyNeeds-f.diskFree)+" more disk space")
	} else if f.diskFree < diskWarning {
		c.add("disk", wire.Warning, "its disk has only "+free, makeRoom)
	}
	if f.slowDisk {
		c.add("disk", wire.Warning, "its disk is slow or has paused within the last minute", "check the disk and what else uses it, or move the node to a faster one")
	}
	if f.damagedIn != "" {
		c.add("disk", wire.Critical, "a damaged replica was replaced", "check the disk, then delete "+f.damagedIn+"/*.damaged-*")
	}
	c.pass("disk", free)
	if s := f.blobStore; s != nil {
		c.errors("blob store", wire.Critical, s.Err)
		c.errors("blob store", wire.Warning, s.Conflict)
		c.errors("blob store", wire.Warning, s.Retained)
		if s.Pending > 0 {
			c.add("blob store", wire.Warning, fmt.Sprintf("%d blobs await migration", s.Pending), "keep this node's disk until they are done")
		}
		c.pass("blob store", fmt.Sprintf("%d of %d MiB cached", s.Bytes>>20, cfg.BlobCache>>20))
	}
}

// ignoredFlags returns the labels and the bar on voting that a node was started with, but that the cluster does not have.
func ignoredFlags(cfg *Config, self *state.Member) (flags string) {
	if self == nil {
		return ""
	}
	for _, name := range slices.Sorted(maps.Keys(cfg.Labels)) {
		if value, ok := self.Labels[name]; !ok || value != cfg.Labels[name] {
			flags += " --node-label " + name + "=" + cfg.Labels[name]
		}
	}
	if cfg.NeverVote && self.MayVote() {
		flags += " --never-vote"
	}
	return flags
}

// NetworkWarning completes a sentence about a node that does not enforce network rules.
func NetworkWarning(mode clusterpb.NetworkMode) string {
	if mode == clusterpb.NetworkMode_NETWORK_MODE_UNRESTRICTED {
		return "cannot enforce network rules: with --unrestricted-network it runs only functions that have the default network, and they can reach all that it can"
	}
	return "cannot enforce network rules and runs no functions: --unrestricted-network lets it run those that have the default network, without restrictions"
}
