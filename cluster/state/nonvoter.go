package state

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/permission"
)

// FromNonVoter returns an error unless a member that does not vote in the control group may propose
// cmd. Otherwise it marks cmd as that node's word. The leader calls it, so it is not part of the state
// machine. See docs/adr/0058-roles.md.
func (v *View) FromNonVoter(node NodeID, cmd *clusterpb.Command, now time.Time) error {
	m := v.Member(node)
	if m == nil || !v.nonVoterMay(m, cmd) {
		return errors.New("only a voter may propose this command")
	}
	cmd.Node = string(node)
	if op := cmd.GetPutMember(); op != nil { // after its departure, it could add itself as a permanent node
		op.Existing = m.Ephemeral()
	}
	if cmd.Actor != nil {
		cmd.Actor.Admin = false
		cmd.Actor.Unverified = true
	}
	for _, r := range cmd.GetRecordAudit().GetRecords() {
		r.Actor = cmp.Or(r.GetActor(), &clusterpb.Actor{})
		r.Node = ""
		r.Actor.Admin = false
		r.Actor.Unverified = true
	}
	// Invented functions and future hours would fill the state for good.
	if op := cmd.GetRecordUsage(); op != nil {
		if op.GetHourUnixMs() > now.UnixMilli() {
			return errors.New("the hour has not begun")
		}
		op.Usage = slices.DeleteFunc(op.Usage, func(u *clusterpb.Usage) bool {
			key := FunctionKey{App: AppName(u.GetApp()), Name: FunctionName(u.GetFunction())}
			_, deleted := v.deleted.Get(functionKey(key))
			return !deleted && v.Function(key.App, key.Name) == nil
		})
	}
	return nil
}

// nonVoterMay lists what a node reports about its own work. A new command needs a voter unless it is added here.
func (v *View) nonVoterMay(m *Member, cmd *clusterpb.Command) bool {
	self := string(m.ID)
	switch op := cmd.GetOp().(type) {
	case *clusterpb.Command_RecordAudit, *clusterpb.Command_TouchTokens:
		return true
	case *clusterpb.Command_RequireFeatures: // every node accepts writes to the events group
		return len(op.RequireFeatures.GetNames()) > 0
	case *clusterpb.Command_PutMember:
		return op.PutMember.GetMember().GetId() == self
	case *clusterpb.Command_RecordUsage:
		return op.RecordUsage.GetNode() == self
	case *clusterpb.Command_SetEventsVoter:
		return m.EventsVoter
	case *clusterpb.Command_RemoveMember: // an admin has begun its deletion, or it departs
		return op.RemoveMember.GetId() == self && (m.Leaving || m.Ephemeral())
	case *clusterpb.Command_Put:
		if _, r := unwrap(op.Put.GetResource()); r != nil {
			if row, ok := r.(*clusterpb.Backups); ok {
				byWriter := cmd.GetActor() == nil && v.WritesBackups(m.ID)
				sameSettings := proto.Equal(row.GetSchedule(), v.Backups().GetSchedule()) && row.GetClusterId() == string(v.clusterID)
				conditional := op.Put.GetExpectedRevision() != 0 && op.Put.GetExpectedRevision() <= v.Backups().GetRevision()
				return byWriter && sameSettings && conditional // so it cannot undo a change in flight
			}
			return v.functionManages(m, cmd.GetActor(), r, true)
		}
	case *clusterpb.Command_Delete:
		_, r := unwrap(op.Delete.GetResource())
		return !op.Delete.GetWithTriggers() && v.functionManages(m, cmd.GetActor(), r, false)
	}
	return false
}

// functionManages reports whether a function on m may put or delete a resource, as AWS's APIs let it do with
// queues and typed tables. No other node can check that function's key. It may run before its version is
// committed, so a node is free with those that functions have created.
func (v *View) functionManages(m *Member, by *clusterpb.Actor, r proto.Message, put bool) bool {
	s, _ := r.(*clusterpb.Source)
	old := v.Source(SourceKeyOf(s))
	typedTable := len(s.GetKey())+len(old.GetKey()) > 0 && SourceKind(s.GetKind()) == TableSource
	switch {
	case by == nil || SourceKind(s.GetKind()) != QueueSource && !typedTable:
		return false
	case old == nil:
		return !put || s.GetCreatedByFunction() && s.GetConnection() == ""
	case old.GetCreatedByFunction():
		return true
	case put && s.GetCreatedByFunction():
		return false
	}
	manage := permission.Request{Kind: s.GetKind(), App: s.GetApp(), Name: s.GetName(), Action: permission.Manage}
	return slices.ContainsFunc(v.StoredFunctions(AppName(by.GetApp())), func(f *Function) bool {
		return slices.ContainsFunc(f.Versions, func(ver *Version) bool {
			list := PermissionsOf(ver.Config)
			return list != nil && m.Eligible(ver.Config) && v.Permits(f.App, list, manage) == nil
		})
	})
}

// WritesBackups reports whether the schedule names a node, or its last attempt is that node's.
func (v *View) WritesBackups(node NodeID) bool {
	row := v.Backups()
	return row.GetSchedule().GetNode() == string(node) || row.GetAttempt().GetNode() == string(node) && !row.GetAttempt().GetFinished()
}
