package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/peernet"
	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/internal/errdefs"
)

// Timings holds the group's intervals and timeouts.
type Timings struct {
	// Heartbeat is how long a follower waits for the leader before it campaigns. A low
	// value causes elections on busy machines; a high one delays failover.
	Heartbeat time.Duration
	// Election is how long a candidate waits before it campaigns again. On a slow disk, it waits longer.
	Election time.Duration
	// Lease is how long a leader stays in office without hearing from a majority. It
	// must not exceed Heartbeat.
	Lease time.Duration
	// RPC is how long a request between members, or a copy, may make no progress.
	RPC time.Duration
	// Dial is the connect timeout. It determines how soon a healed partition is
	// noticed.
	Dial time.Duration
	// Health is the interval between health checks, and Reconcile the interval between
	// rounds of role changes.
	Health, Reconcile time.Duration
	// Stable is how long a standby must have been healthy to be promoted.
	Stable time.Duration
	// Replace is how long a member must be unreachable from the leader before it is
	// replaced.
	Replace time.Duration
	// Scrub is the interval between comparisons of the state hash, and the minimum
	// interval between checks of all files.
	Scrub time.Duration
	// Repair is how long a damaged member waits for a leader to remove it.
	Repair time.Duration
	// Leaderless is how long the group may lack a leader before requests stop waiting for
	// one. It must exceed the time for an election.
	Leaderless time.Duration
}

// DefaultTimings returns the timings of a production group. With them a killed
// leader is replaced within about 1.5 seconds.
func DefaultTimings() Timings {
	return Timings{
		Heartbeat:  500 * time.Millisecond,
		Election:   500 * time.Millisecond,
		Lease:      400 * time.Millisecond,
		RPC:        10 * time.Second,
		Dial:       2 * time.Second,
		Health:     time.Second,
		Reconcile:  2 * time.Second,
		Stable:     3 * time.Second,
		Replace:    30 * time.Second,
		Scrub:      10 * time.Second,
		Repair:     15 * time.Second,
		Leaderless: 4 * time.Second,
	}
}

// Limits bounds the group's resource use.
type Limits struct {
	// Proposals and Reads limit the requests in flight on this node. Further requests
	// fail with errdefs.ErrOverloaded. ProposeSystem has an extra tenth of Proposals to itself.
	Proposals, Reads int
	// EntryBytes is the maximum entry size.
	EntryBytes int
	// CacheBytes bounds the log entries kept in memory for followers and observers.
	CacheBytes int
	// SnapshotEntries and SnapshotBytes trigger a snapshot when the log has grown by
	// either amount.
	SnapshotEntries uint64
	SnapshotBytes   int64
	// TrailingEntries and TrailingBytes limit how much log is retained after a snapshot
	// for lagging members. The tighter limit applies. With SegmentedLog, they count from the slowest member.
	TrailingEntries uint64
	TrailingBytes   int64
}

// DefaultLimits returns limits for small, infrequent entries.
func DefaultLimits() Limits {
	return Limits{
		Proposals:       256,
		Reads:           1024,
		EntryBytes:      512 << 10,
		CacheBytes:      4 << 20,
		SnapshotEntries: 8192,
		SnapshotBytes:   16 << 20,
		TrailingEntries: 4096,
		TrailingBytes:   8 << 20,
	}
}

// Config configures a Group. Start from DefaultConfig.
type Config struct {
	// Name identifies the group in logs and metrics, and in its peer port protocols
	// "covey-raft-<name>" and "covey-stat-<name>".
	Name string
	// Dir holds the group's files and is created if necessary. Only one process can use
	// it at a time.
	Dir string
	// MarkFile records how much Dir must hold, so it belongs outside Dir. The default is
	// Dir + ".mark".
	MarkFile string
	// ID is this node's ID.
	ID NodeID
	// Advertise is this node's own peer address.
	Advertise string
	// FSM is an empty in-memory state machine, which Open restores.
	FSM raftlog.FSM
	// DiskFSM is an on-disk state machine. Set exactly one of FSM and DiskFSM. The
	// caller opens it before the group and closes it afterward.
	DiskFSM raftlog.DiskFSM
	// Mux is the peer port.
	Mux *peernet.Mux
	// SegmentedLog keeps entries in append-only files, which is faster than a B-tree for a
	// group that writes often. It cannot change after the group's directory is created.
	SegmentedLog bool
	// ShareDiskWith, if set, is a longer-lived group on the same disk. The two share
	// the watermark and the reserve file, and must have the same Disk settings.
	ShareDiskWith *Group
	// OnOpen, if set, is called when Open succeeds.
	OnOpen func(*Group)

	// Servers returns the nodes that may hold a role and their addresses, from the
	// replicated state. It is called often and concurrently, and must not block. An
	// empty result means unknown and causes no changes.
	Servers func() []Server
	// Mirror makes the leader give each server its Recorded role, instead of choosing roles.
	Mirror bool
	// Voters, if set, returns the number of voters to aim for, or 0 to derive it from the number
	// of Servers. It must not block.
	Voters func() int
	// Seeds, if set, returns more nodes to ask for a repair, in case the damage has also
	// emptied Servers.
	Seeds func() []Server
	// Ask, if set, returns the result of Group.Sighting on another node. Without it, only a member
	// that the leader reaches knows the leader.
	Ask func(context.Context, NodeID) (Sighting, error)
	// Alive is a hint whether a node is up. It must not block, and is required with Ask.
	Alive func(NodeID) bool
	// Votes, if set, reports whether another source than this group's configuration knows a node to
	// be a voter. Other nodes cannot send Raft's requests; see Group.Trusts. It must not block.
	Votes func(NodeID) bool
	// BeforeChange, if set, is called on the leader before a role change. An error
	// postpones the change. It may block until its context is done.
	BeforeChange func(context.Context, Change) error
	// AfterChange, if set, is called on the leader after a role changed.
	AfterChange func(context.Context, Change)
	// ManualMembership disables automatic role changes.
	ManualMembership bool

	// Exit terminates the process if the disk hangs, stays full or returns damaged data.
	// It is called at most once. Required.
	Exit func(reason error)

	Timings    Timings
	Limits     Limits
	Disk       raftlog.DiskConfig
	Logger     zerolog.Logger
	Registerer prometheus.Registerer

	// heartbeatWait overrides the transport's default in tests.
	heartbeatWait time.Duration
}

// DefaultConfig returns a configuration that lacks only the required fields.
func DefaultConfig() Config {
	return Config{
		Timings: DefaultTimings(),
		Limits:  DefaultLimits(),
		Disk:    raftlog.DefaultDisk(),
		Logger:  zerolog.Nop(),
	}
}

// Validate returns an error that lists every invalid field.
func (c *Config) Validate() error {
	var errs errdefs.Problems
	errs.Check(c.Name != "", "Name is empty")
	errs.Check(c.Dir != "", "Dir is empty")
	errs.Check(c.ID != "", "ID is empty")
	errs.Check(c.Advertise != "", "Advertise is empty")
	errs.Check((c.FSM != nil) != (c.DiskFSM != nil), "exactly one of FSM and DiskFSM must be set")
	errs.Check(c.Mux != nil, "Mux is nil")
	errs.Check(c.Exit != nil, "Exit is nil")
	errs.Check(c.Servers != nil, "Servers is nil")
	errs.AtLeast(1, c.Limits) // zero could be mistaken for "unlimited"
	errs = append(errs, c.Timings.validate(), c.Disk.Validate())
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("group config: %w", err)
	}
	return nil
}

// validate reports all invalid timings. Raft would reject most of them too, but one at
// a time and only after the stores are open.
func (t *Timings) validate() error {
	var errs errdefs.Problems
	errs.AtLeast(5*time.Millisecond, *t) // Raft itself refuses shorter election timings
	errs.Check(t.Lease <= t.Heartbeat, "field Timings.Lease %v exceeds Heartbeat %v", t.Lease, t.Heartbeat)
	errs.Check(t.Election >= t.Heartbeat, "field Timings.Election %v is less than Heartbeat %v", t.Election, t.Heartbeat)
	return errs.Err()
}

func (c *Config) store() raftlog.Config {
	return raftlog.Config{Dir: c.Dir, MarkFile: c.MarkFile, Segmented: c.SegmentedLog, DiskFSM: c.DiskFSM, Logger: c.logger()}
}

func (c *Config) logger() zerolog.Logger {
	return c.Logger.With().Str("component", "group").Str("group", c.Name).Logger()
}
