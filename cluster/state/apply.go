package state

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// txn is a view under construction: a copy whose trees are replaced, never
// changed, so that the view it started from stays as it is.
type txn struct{ *View }

// apply returns the view after a command, and its result. A refused command
// moves only the index, the time and the window of remembered outcomes.
func (v *View) apply(index Index, cmd *clusterpb.Command) (*View, *clusterpb.Result) {
	base := *v
	base.index = index
	base.timeMs = max(v.timeMs, cmd.GetTimeUnixMs())
	txn{&base}.forget()
	if res := base.repeated(cmd.GetId()); res != nil {
		return &base, res
	}

	// base has the new index and time; next may become more. If the command is
	// refused next is thrown away with whatever run had begun.
	next := base
	res := &clusterpb.Result{}
	refusal := txn{&next}.admit(cmd)
	if refusal == nil {
		refusal = txn{&next}.run(cmd, res)
	}
	if refusal != nil {
		next = base
		res = &clusterpb.Result{Refusal: refusal}
	}
	res.Index = uint64(index)
	if id := cmd.GetId(); id != "" && len(id) <= maxID {
		d := txn{&next}
		d.remember(&outcome{id: id, timeMs: next.timeMs, result: res})
		d.forget()
	}
	return &next, res
}

// admit holds the rules that are the same for every command.
func (d txn) admit(cmd *clusterpb.Command) *clusterpb.Refusal {
	if len(cmd.GetId()) > maxID {
		return invalid("command id has %d bytes, at most %d are allowed", len(cmd.GetId()), maxID)
	}
	if cmd.GetFoundCluster() != nil {
		return nil
	}
	if d.clusterID == "" {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUNDED, "the cluster is not founded")
	}
	if cmd.GetLevel() > d.level {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LEVEL,
			"the command needs feature level %d, the cluster is at %d", cmd.GetLevel(), d.level)
	}
	return nil
}

// run is one long switch, because it is the table of all commands.
func (d txn) run(cmd *clusterpb.Command, res *clusterpb.Result) *clusterpb.Refusal {
	switch op := cmd.GetOp().(type) {
	case *clusterpb.Command_FoundCluster:
		return d.initCluster(op.FoundCluster)
	case *clusterpb.Command_PutMember:
		return d.putMember(op.PutMember.GetMember())
	case *clusterpb.Command_RemoveMember:
		return d.removeMember(NodeID(op.RemoveMember.GetId()))
	case *clusterpb.Command_SetRole:
		return d.setRole(NodeID(op.SetRole.GetId()), op.SetRole.GetRole())
	case *clusterpb.Command_SetDraining:
		return d.setDraining(NodeID(op.SetDraining.GetId()), op.SetDraining.GetDraining())
	case *clusterpb.Command_Deploy:
		return d.deploy(op.Deploy, res)
	case *clusterpb.Command_DeleteFunction:
		return d.deleteFunction(op.DeleteFunction)
	case *clusterpb.Command_DeleteVersion:
		return d.deleteVersion(KeyOf(op.DeleteVersion.GetVersion()))
	case *clusterpb.Command_PutAlias:
		return d.putAlias(op.PutAlias, res)
	case *clusterpb.Command_DeleteAlias:
		return d.deleteAlias(op.DeleteAlias)
	case *clusterpb.Command_PutAssignments:
		return d.putAssignments(op.PutAssignments, res)
	case *clusterpb.Command_PutReservations:
		return d.putReservations(op.PutReservations, res)
	case *clusterpb.Command_PutSource:
		return d.putSource(op.PutSource, res)
	case *clusterpb.Command_DeleteSource:
		return d.deleteSource(op.DeleteSource)
	case *clusterpb.Command_PutTrigger:
		return d.putTrigger(op.PutTrigger, res)
	case *clusterpb.Command_DeleteTrigger:
		return d.deleteTrigger(op.DeleteTrigger)
	case *clusterpb.Command_FoundEvents:
		return d.foundEvents(NodeID(op.FoundEvents.GetNode()))
	case *clusterpb.Command_PutToken:
		return d.putToken(op.PutToken.GetToken())
	case *clusterpb.Command_RevokeToken:
		return d.revokeToken(TokenID(op.RevokeToken.GetId()))
	case *clusterpb.Command_UseJoinToken:
		return d.useJoinToken(op.UseJoinToken)
	case *clusterpb.Command_PutLimits:
		return d.putLimits(op.PutLimits)
	case *clusterpb.Command_RecordUsage:
		return d.recordUsage(op.RecordUsage, res)
	case *clusterpb.Command_RaiseFeatureLevel:
		return d.raiseFeatureLevel(op.RaiseFeatureLevel.GetFeatureLevel())
	default:
		// decode lets nothing else through; guard turns this into a halt.
		panic(fmt.Sprintf("no handler for %T", op))
	}
}

// initCluster is the one command that an empty state takes. Its level becomes
// the cluster's: a young cluster need not wait for nodes of older releases.
func (d txn) initCluster(op *clusterpb.FoundCluster) *clusterpb.Refusal {
	if d.clusterID != "" {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_EXISTS, "the cluster %s is founded already", d.clusterID)
	}
	if err := checkID("cluster_id", op.GetClusterId()); err != nil {
		return invalid("%v", err)
	}
	if op.GetFeatureLevel() == 0 {
		return invalid("feature_level must be at least 1")
	}
	d.clusterID, d.level = ClusterID(op.GetClusterId()), op.GetFeatureLevel()
	return nil
}

// raiseFeatureLevel is refused while any member knows less, draining, silent or
// not: it would halt when it comes back. The operator upgrades or removes it.
// Raising to the present level is fine, as a proposer may repeat itself.
func (d txn) raiseFeatureLevel(level uint32) *clusterpb.Refusal {
	if level < d.level {
		return invalid("the feature level is %d already and cannot fall to %d", d.level, level)
	}
	for m := range all(d.members, "") {
		if m.FeatureLevel < level {
			return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LEVEL,
				"node %s (%s) knows feature level %d only: upgrade or remove it", m.Name, m.ID, m.FeatureLevel)
		}
	}
	d.level = level
	return nil
}

// foundEvents decides for ever: two founders would be two groups, each with events that
// the other does not have.
func (d txn) foundEvents(node NodeID) *clusterpb.Refusal {
	if d.eventsFounder != "" {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_EXISTS, "node %s founds the events group", d.eventsFounder)
	}
	if d.Member(node) == nil {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_NOT_FOUND, "no member %q", clip(string(node)))
	}
	d.eventsFounder = node
	return nil
}

// putLimits replaces all limits of an app. Functions that exceed new ones stay;
// limits are looked at when something is deployed or invoked.
func (d txn) putLimits(op *clusterpb.PutLimits) *clusterpb.Refusal {
	if err := checkApp(op.GetApp()); err != nil {
		return invalid("%v", err)
	}
	name := AppName(op.GetApp())
	app := App{Name: name, Created: d.Time()}
	if old := d.App(name); old != nil {
		app = *old
	} else if d.apps.Len() >= maxApps {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "the cluster has %d apps already", maxApps)
	}
	app.Limits = op.GetLimits()
	if app.Limits == nil {
		app.Limits = &clusterpb.Limits{}
	}
	d.setApp(&app)
	return nil
}

// setApp stores an app, or drops it if nothing holds it any more.
func (d txn) setApp(a *App) {
	if a.Functions == 0 && proto.Size(a.Limits) == 0 {
		d.apps, _, _ = d.apps.Delete([]byte(a.Name))
		return
	}
	d.apps, _, _ = d.apps.Insert([]byte(a.Name), a)
}

// countFunctions changes the number of functions of an app by n.
func (d txn) countFunctions(name AppName, n int) {
	app := App{Name: name, Created: d.Time(), Limits: &clusterpb.Limits{}}
	if old := d.App(name); old != nil {
		app = *old
	}
	app.Functions += n
	d.setApp(&app)
}

const (
	// windowTime is far above any proposer's retries, which end with the
	// caller's deadline.
	windowTime = 10 * time.Minute
	// windowCount bounds the window's memory to a few megabytes.
	windowCount = 8192
)

// outcome is the remembered result of a command with an id.
type outcome struct {
	id     string
	timeMs int64
	result *clusterpb.Result
}

// repeated returns the result of an earlier command with the same id, or nil.
// A refusal is remembered too: the answer to one command must not change.
func (v *View) repeated(id string) *clusterpb.Result {
	if id == "" {
		return nil
	}
	o, ok := v.outcomes.Get([]byte(id))
	if !ok {
		return nil
	}
	res := proto.CloneOf(o.result)
	res.Duplicate = true
	return res
}

// remember adds an outcome.
func (d txn) remember(o *outcome) {
	d.outcomes, _, _ = d.outcomes.Insert([]byte(o.id), o)
	d.recent, _, _ = d.recent.Insert(appendBigEndian(nil, o.result.GetIndex()), o)
}

// forget drops outcomes that are too old or too many. It depends on state time
// and the log alone, so all replicas forget alike.
func (d txn) forget() {
	for {
		key, o, ok := d.recent.Root().Minimum()
		if !ok || (d.recent.Len() <= windowCount && o.timeMs >= d.timeMs-windowTime.Milliseconds()) {
			return
		}
		d.recent, _, _ = d.recent.Delete(key)
		d.outcomes, _, _ = d.outcomes.Delete([]byte(o.id))
	}
}
