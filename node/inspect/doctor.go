package inspect

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor/runtimes"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// maxPortChecks limits how many peers each node contacts, since a full mesh grows
	// quadratically.
	maxPortChecks = 32
	// diskWarning is the free space below which the doctor warns.
	diskWarning = 1 << 30
)

// Diagnose checks every node and the connections between them. Concurrent callers share one
// round of checks.
func (in *Inspector) Diagnose(ctx context.Context) []wire.Finding {
	all, _, _ := in.diagnosis.Do("", func() (any, error) {
		results := in.findings.All(context.WithoutCancel(ctx), struct{}{})
		slices.SortStableFunc(results, func(a, b query.Result[[]wire.Finding]) int { return strings.Compare(a.Member.Name, b.Member.Name) })
		var found []wire.Finding
		for _, r := range results {
			found = append(found, r.Reply...)
			if m := r.Member; r.Err != nil {
				found = append(found, wire.Finding{
					Node: m.Name, Check: "node", Result: wire.ResultFailed, Detail: "it does not answer " + in.cfg.Name + " at " + m.PeerAddress,
					Fix: "start it, or run `covey doctor` there; if it is gone for good, run `covey node delete " + string(m.ID) + "`",
				})
			}
		}
		return found, nil
	})
	return all.([]wire.Finding)
}

// report collects one node's findings.
type report struct {
	node  string
	found []wire.Finding
}

// add records a check, which has the given result if bad is set and passes otherwise.
func (r *report) add(check, detail string, bad bool, result, fix string) {
	if !bad {
		result, fix = wire.ResultOK, ""
	}
	r.found = append(r.found, wire.Finding{Node: r.node, Check: check, Result: result, Detail: detail, Fix: fix})
}

// diagnose checks this node and its connections to the others.
func (in *Inspector) diagnose(ctx context.Context, _ struct{}) ([]wire.Finding, error) {
	r := &report{node: in.cfg.Name}
	in.checkPorts(ctx, r)
	status := in.cluster.Status()
	offset := status.ClockOffset.Abs()
	r.add("clock", fmt.Sprintf("%v from the voters' time", offset.Round(time.Millisecond)), offset > clockWarning,
		wire.ResultFailed, "synchronize it, for example with `timedatectl set-ntp true`")
	disk := wire.ResultWarning
	if status.Raft.DiskLow {
		disk = wire.ResultFailed
	}
	r.add("disk", fmt.Sprintf("%.1f GiB free in %s", float64(status.Raft.DiskFree)/(1<<30), in.cfg.DataDir), status.Raft.DiskFree < diskWarning,
		disk, "free some space; `covey app list` shows what each app stores")
	if in.slowDisk() {
		r.add("disk speed", slowDisk, true, wire.ResultFailed, checkDisk)
	}
	in.checkBlobStore(r)
	if in.cluster.Leader() == in.cluster.ID() {
		in.checkCopies(ctx, r)
	}
	for _, c := range in.Ready(ctx) {
		if !c.OK && c.Name != "draining" {
			r.add(c.Name, c.Detail, true, wire.ResultFailed, "see `covey status` and the node's log")
		}
	}
	weak := in.cfg.Sandbox.Describe().Warnings
	r.add("sandbox", strings.Join(append([]string{"level " + in.cfg.Sandbox.Level().String()}, weak...), "; "), len(weak) > 0,
		wire.ResultWarning, in.cfg.Sandbox.Describe().Remedy)
	if problem := in.cfg.Sandbox.NetworkProblem(); problem != "" {
		result := wire.ResultFailed
		if in.cfg.Network == clusterpb.NetworkMode_NETWORK_MODE_UNRESTRICTED {
			result = wire.ResultWarning
		}
		r.add("network", "it "+NetworkWarning(in.cfg.Network), true, result, "fix the cause and restart the node: "+problem)
	}
	r.add("runtimes", strings.Join(in.cfg.Runtimes.Names(), ", "), false, "", "")
	for _, name := range slices.Sorted(maps.Keys(in.cfg.Runtimes.Missing)) {
		err := in.cfg.Runtimes.Missing[name]
		r.add("runtime "+name, err.Error(), !errors.Is(err, runtimes.ErrNotInstalled), wire.ResultWarning, "fix the cause and restart the node")
	}
	return r.found, nil
}

// checkBlobStore adds the findings about the S3 store, if there is one.
func (in *Inspector) checkBlobStore(r *report) {
	switch s := in.cfg.Blobs.Status(); {
	case s == nil:
	case s.Err != nil:
		problem, remedy := errdefs.Explain(s.Err, seeLog)
		r.add("blob store", problem, true, wire.ResultFailed, remedy)
	case s.Conflict != nil:
		problem, remedy := errdefs.Explain(s.Conflict, seeLog)
		r.add("blob store", problem, true, wire.ResultWarning, remedy)
	case s.Pending > 0:
		r.add("blob store", fmt.Sprintf("%d blobs await migration", s.Pending), true, wire.ResultWarning, "keep this node's disk until they are done")
	default:
		r.add("blob store", fmt.Sprintf("%d of %d MiB cached", s.Bytes>>20, in.cfg.BlobCache>>20), false, "", "")
	}
}

// checkPorts contacts the members that follow this one, so that together the nodes check
// each port in both directions.
func (in *Inspector) checkPorts(ctx context.Context, r *report) {
	ctx, cancel := context.WithTimeout(ctx, query.Timeout)
	defer cancel()
	members := in.cluster.View().Members()
	self := slices.IndexFunc(members, func(m *state.Member) bool { return m.ID == in.cluster.ID() })
	peers := slices.Concat(members[self+1:], members[:max(self, 0)])
	results := make([][]cluster.PortCheck, min(len(peers), maxPortChecks))
	var wg sync.WaitGroup
	for i := range results {
		wg.Go(func() { results[i] = in.cluster.CheckPorts(ctx, peers[i]) })
	}
	wg.Wait()
	before := len(r.found)
	for i, checks := range results {
		var closed []string
		for _, c := range checks {
			if c.Err != nil {
				closed = append(closed, c.Protocol+" "+c.Address)
			}
		}
		if name := peers[i].Name; len(closed) > 0 {
			r.add("ports", "cannot reach "+name+" at "+strings.Join(closed, ", "), true, wire.ResultFailed,
				fmt.Sprintf("if %s is running, allow that traffic from %s in both firewalls, and check its --advertise and the MTU", name, in.cfg.Name))
		}
	}
	if len(r.found) == before {
		r.add("ports", fmt.Sprintf("reaches %d of %[1]d peers", len(results)), false, "", "")
	}
}
