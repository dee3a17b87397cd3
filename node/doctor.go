package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor/runtimes"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/nodepb"
)

const (
	// maxPortChecks limits how many peers each node contacts, since a full mesh grows
	// quadratically.
	maxPortChecks = 32
	// diskWarning is the free space below which the doctor warns.
	diskWarning = 1 << 30
)

// Diagnose implements management.Operations. Concurrent callers share one round of checks.
func (o operations) Diagnose(ctx context.Context) []wire.Finding {
	all, _, _ := o.node.diagnosis.Do("", func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*askTimeout)
		defer cancel()
		members := slices.SortedFunc(slices.Values(o.node.cluster.View().Members()), func(a, b *state.Member) int {
			return strings.Compare(a.Name, b.Name)
		})
		found := make([][]wire.Finding, len(members))
		var wg sync.WaitGroup
		for i, m := range members {
			wg.Go(func() {
				var err error
				if found[i], err = o.node.diagnoseMember(ctx, m.ID); err != nil {
					found[i] = []wire.Finding{{
						Node: m.Name, Check: "node", Result: wire.ResultFailed, Detail: "it does not answer " + o.node.cfg.Name + " at " + m.PeerAddress,
						Fix: "start it, or run `covey doctor` there; if it is gone for good, run `covey node delete " + string(m.ID) + "`",
					}}
				}
			})
		}
		wg.Wait()
		return slices.Concat(found...), nil
	})
	return all.([]wire.Finding)
}

func (n *Node) diagnoseMember(ctx context.Context, id state.NodeID) (found []wire.Finding, err error) {
	if id == n.cluster.ID() {
		return n.diagnose(ctx), nil
	}
	conn, err := n.cluster.Conn(ctx, id)
	if err != nil {
		return nil, err
	}
	reply, err := nodepb.NewQueryClient(conn).Diagnose(ctx, &nodepb.DiagnoseRequest{})
	if err == nil {
		err = json.Unmarshal(reply.GetFindings(), &found)
	}
	return found, err
}

// Diagnose implements nodepb.QueryServer.
func (q *peerServer) Diagnose(ctx context.Context, _ *nodepb.DiagnoseRequest) (*nodepb.DiagnoseReply, error) {
	findings, err := json.Marshal(q.node.diagnose(ctx))
	return &nodepb.DiagnoseReply{Findings: findings}, err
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
func (n *Node) diagnose(ctx context.Context) []wire.Finding {
	r := &report{node: n.cfg.Name}
	n.checkPorts(ctx, r)
	status := n.cluster.Status()
	offset := status.ClockOffset.Abs()
	r.add("clock", fmt.Sprintf("%v from the voters' time", offset.Round(time.Millisecond)), offset > clockWarning,
		wire.ResultFailed, "synchronize it, for example with `timedatectl set-ntp true`")
	disk := wire.ResultWarning
	if status.Raft.DiskLow {
		disk = wire.ResultFailed
	}
	r.add("disk", fmt.Sprintf("%.1f GiB free in %s", float64(status.Raft.DiskFree)/(1<<30), n.cfg.DataDir), status.Raft.DiskFree < diskWarning,
		disk, "free some space; `covey app list` shows what each app stores")
	n.checkBlobStore(r)
	for _, c := range (operations{n}).Ready(ctx) {
		if !c.OK && c.Name != "draining" {
			r.add(c.Name, c.Detail, true, wire.ResultFailed, "see `covey status` and the node's log")
		}
	}
	weak := n.sandbox.Describe().Warnings
	r.add("sandbox", strings.Join(append([]string{"level " + n.sandbox.Level().String()}, weak...), "; "), len(weak) > 0,
		wire.ResultWarning, "run the node as root, outside a container, with Delegate=yes under systemd")
	if problem := n.sandbox.NetworkProblem(); problem != "" {
		result := wire.ResultFailed
		if n.cfg.UnrestrictedNetwork {
			result = wire.ResultWarning
		}
		r.add("network", "it "+networkWarning(n.networkMode()), true, result, "fix the cause and restart the node: "+problem)
	}
	r.add("runtimes", strings.Join(n.runtimes.Names(), ", "), false, "", "")
	for _, name := range slices.Sorted(maps.Keys(n.runtimes.Missing)) {
		err := n.runtimes.Missing[name]
		r.add("runtime "+name, err.Error(), !errors.Is(err, runtimes.ErrNotInstalled), wire.ResultWarning, "fix the cause and restart the node")
	}
	return r.found
}

// checkPorts contacts the members that follow this one, so that together the nodes check
// each port in both directions.
func (n *Node) checkPorts(ctx context.Context, r *report) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	members := n.cluster.View().Members()
	self := slices.IndexFunc(members, func(m *state.Member) bool { return m.ID == n.cluster.ID() })
	peers := slices.Concat(members[self+1:], members[:max(self, 0)])
	results := make([][]cluster.PortCheck, min(len(peers), maxPortChecks))
	var wg sync.WaitGroup
	for i := range results {
		wg.Go(func() { results[i] = n.cluster.CheckPorts(ctx, peers[i]) })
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
				fmt.Sprintf("if %s is running, allow that traffic from %s in both firewalls, and check its --advertise", name, n.cfg.Name))
		}
	}
	if len(r.found) == before {
		r.add("ports", fmt.Sprintf("reaches %d of %[1]d peers", len(results)), false, "", "")
	}
}
