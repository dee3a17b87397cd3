// Package retire takes a node out of service without losing a call or a blob.
//
// A deletion keeps no state besides the member's Leaving flag. Each request looks at the cluster
// and takes the next step, so any node can go on after an interruption or an election:
//
//  1. Refuse if the others would have no quorum, or if the node is down and data would be lost.
//  2. Mark the node as leaving. It gets no more calls, leases or replicas, and loses its leadership.
//  3. Wait for the calls that run there, and for its instances to stop.
//  4. Wait until repair has copied its blobs to the nodes that stay. If that leaves one copy, read it.
//  5. Have it refuse its clients' calls, and wait for those that it has forwarded.
//  6. Count the blobs once more, move its votes, and remove it.
//
// An ephemeral node has no blobs that count, so its deletion never waits for any.
package retire

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/blob/clusterstore"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// replyAfter is how long a request goes on before it reports its progress.
	replyAfter = 2 * time.Second
	// stepEvery is the pause between a request's looks at the cluster.
	stepEvery = 200 * time.Millisecond
	// settleTime is how long the voters of a cluster with no node down may take to look healthy,
	// as after a join or an election.
	settleTime = 15 * time.Second
	// verifyTimeout allows for reading the largest blob.
	verifyTimeout = 5 * time.Minute
	// namesShown limits the lost data that a refusal lists.
	namesShown = 20
)

// Config wires a [Retirer]. All fields are required.
type Config struct {
	Cluster *cluster.Cluster
	Blobs   *clusterstore.Store
	// Describe names what references some blobs.
	Describe func(context.Context, []blob.Digest) ([]string, error)
	// Running counts the calls that run or wait on this node's instances. Entered counts the calls and
	// events that this node has taken on, wherever they run.
	Running, Entered func() int
	// Stopping counts the instances within their stop timeout, which may still be saving their data.
	Stopping func() int
	// HandOver blocks until other nodes have instances in place of a node's, or have had their time for that.
	HandOver func(context.Context, state.NodeID)
	// Notice returns how long load balancers need to notice that this node is not ready.
	Notice func() time.Duration
}

// Retirer drains and deletes nodes, and answers for this one. It is safe for concurrent use.
type Retirer struct {
	cfg    Config
	work   *query.Query[bool, work]
	verify *query.Query[struct{}, int]
	// anyLeaving and selfLeaving are when this node saw the deletion of any permanent node begin, and
	// its own. They are nil without one.
	anyLeaving, selfLeaving atomic.Pointer[time.Time]
	// served is when this node last worked on another's deletion.
	served atomic.Pointer[time.Time]
	// closed refuses calls. sealed follows once they have finished, and refuses objects.
	closed, sealed atomic.Bool
}

// work is what a node still does.
type work struct {
	Running, Entered int
	Stopping         int `json:",omitempty"`
	// Closed means that it refuses its clients' calls.
	Closed bool
}

func (w work) stopping() string {
	return fmt.Sprintf("waiting for instances to stop: %d left", w.Stopping)
}

// New returns a Retirer that also answers other nodes. Call it before the cluster runs.
func New(cfg Config) *Retirer {
	r := &Retirer{cfg: cfg}
	r.work = query.New(cfg.Cluster, "Retire", query.Voter, query.Timeout, r.ownWork)
	r.verify = query.New(cfg.Cluster, "Verify", query.Member, verifyTimeout, func(ctx context.Context, _ struct{}) (int, error) {
		r.Follow(cfg.Cluster.View())
		return cfg.Blobs.Verify(ctx, *cmp.Or(r.anyLeaving.Load(), new(time.Time)))
	})
	return r
}

// Closed reports whether this node must refuse calls because its stop or its deletion is imminent. It does not block.
func (r *Retirer) Closed() bool { return r.closed.Load() || r.cfg.Cluster.Stopping(r.cfg.Cluster.ID()) }

// Admit refuses to commit an object on a node whose deletion is imminent. The first pieces of a long
// upload may be on this node alone, and no census sees them before the commit.
func (r *Retirer) Admit(txn *eventspb.Txn) error {
	if r.sealed.Load() && len(uploadedBlobs(txn)) > 0 {
		return errdefs.New(events.ErrUnavailable, "this node is being deleted; write through another")
	}
	return nil
}

// CheckUploads returns events.ErrUploadLost if a transaction refers to a blob that is [blob.Store.Orphaned].
// It blocks only for a blob of which this node has no replica that counts, or that went to an S3 store many hours ago.
func (r *Retirer) CheckUploads(ctx context.Context, txn *eventspb.Txn) error {
	if !r.cfg.Blobs.Uploading() { // spares most commits the decoding of their messages
		return nil
	}
	// One round trip after another would outlast the commit's deadline for a result of many gigabytes.
	const atOnce = 32
	checks, ctx := errgroup.WithContext(ctx)
	checks.SetLimit(atOnce)
	for _, hex := range uploadedBlobs(txn) {
		if d, err := blob.ParseDigest(blob.DigestPrefix + hex); err == nil { // the store refuses the others
			checks.Go(func() error { return r.checkUpload(ctx, d) })
		}
	}
	return checks.Wait()
}

func (r *Retirer) checkUpload(ctx context.Context, d blob.Digest) error {
	orphaned, err := r.cfg.Blobs.Orphaned(ctx, d)
	if err != nil {
		return fmt.Errorf("%w: %w", errdefs.New(events.ErrUnavailable, "the nodes that stored this upload do not respond"), err)
	}
	if orphaned {
		return events.ErrUploadLost
	}
	return nil
}

// uploadedBlobs returns the blobs of a transaction's items, and the pieces of its messages.
func uploadedBlobs(txn *eventspb.Txn) (digests []string) {
	for _, put := range txn.GetPuts() {
		digests = append(digests, put.GetBlobs()...)
	}
	for _, a := range txn.GetAppends() {
		m := new(eventspb.Message)
		if proto.Unmarshal(a.GetMessage(), m) == nil { // the store refuses the others
			digests = append(digests, bucket.Digests(m.GetPieces())...)
		}
	}
	return digests
}

// Follow reports whether this node is leaving, and reopens it if not. Call it when the state changes.
func (r *Retirer) Follow(view *state.View) (leaving bool) {
	self := view.Member(r.cfg.Cluster.ID())
	if slices.ContainsFunc(view.Members(), func(m *state.Member) bool { return m.Leaving && !m.Ephemeral() }) {
		r.anyLeaving.CompareAndSwap(nil, new(time.Now()))
	} else {
		r.anyLeaving.Store(nil)
	}
	if self == nil { // it has been removed, or has no state yet
		return true
	} else if self.Leaving {
		r.selfLeaving.CompareAndSwap(nil, new(time.Now()))
		return true
	}
	r.selfLeaving.Store(nil)
	r.closed.Store(false)
	r.sealed.Store(false)
	return false
}

// ownWork reports this node's work, after closing it if asked to.
func (r *Retirer) ownWork(_ context.Context, closing bool) (work, error) {
	if r.Follow(r.cfg.Cluster.View()) {
		if since := r.selfLeaving.Load(); closing && since != nil && time.Since(*since) >= r.cfg.Notice() {
			r.closed.Store(true)
		}
	}
	w := work{Closed: r.closed.Load(), Running: r.cfg.Running(), Entered: r.cfg.Entered(), Stopping: r.cfg.Stopping()}
	if w.Closed && w.Running+w.Entered+w.Stopping == 0 {
		r.sealed.Store(true)
	}
	return w, nil
}

// Drain starts or stops draining a node. If it is the only voter, another node takes over where
// that is possible, so that this one can be switched off.
func (r *Retirer) Drain(ctx context.Context, node state.NodeID, on bool) error {
	c := r.cfg.Cluster
	if on {
		r.cfg.HandOver(ctx, node)
	}
	if err := c.SetDraining(ctx, node, on); err != nil || !on {
		return err
	}
	members := c.View().PermanentMembers()
	if len(members) > 1 && !slices.ContainsFunc(members, func(m *state.Member) bool { return m.ID != node && m.Role == clusterpb.Role_ROLE_VOTER }) {
		if err := c.Release(ctx, node, false); !errors.Is(err, cluster.ErrWouldLoseQuorum) {
			return err
		}
	}
	return nil
}

// Delete advances a node's deletion for a few seconds, and returns its progress. Call it until that
// is done. force allows it to lose data that only an unreachable node may have. begun says that an
// earlier call has reported so, and keeps this one from overruling a resumption. An error of the
// class errdefs.ErrConflict is a refusal.
func (r *Retirer) Delete(ctx context.Context, node state.NodeID, force, begun bool) (wire.Removal, error) {
	start := time.Now()
	last, err := r.advance(ctx, node, force, begun)
	for err == nil && !last.Done {
		if time.Since(start) >= replyAfter || !backoff.Sleep(ctx, stepEvery) {
			break
		}
		next, failed := r.advance(ctx, node, force, last.Begun)
		if failed == nil {
			last = next
		} else if errors.Is(failed, errdefs.ErrConflict) { // the next request retries anything else
			err = failed
		}
	}
	if errors.Is(err, cluster.ErrRemoved) { // the client must try another node
		err = errdefs.New(errdefs.ErrNoLeader, "the node that served this request has been deleted; repeat it through another")
	}
	return last, err
}

// Expel removes a node without asking it anything, because it may be in an attacker's hands. Its
// calls fail, and repair replaces its blobs from the other copies. Call it until it is done.
func (r *Retirer) Expel(ctx context.Context, node state.NodeID) (wire.Removal, error) {
	c := r.cfg.Cluster
	out := wire.Removal{ID: string(node)}
	view, err := c.Consistent(ctx)
	if err != nil {
		return out, err
	}
	if m := view.Member(node); m != nil {
		out.Name = m.Name
		out.Warnings = dependents(view, m)
		if !m.Leaving { // otherwise it could get its votes back
			if err := r.begin(ctx, m); err != nil {
				return out, err
			}
		}
	}
	return r.remove(ctx, node, out)
}

// advance takes a deletion as far as it can go now.
func (r *Retirer) advance(ctx context.Context, node state.NodeID, force, begun bool) (out wire.Removal, err error) {
	c := r.cfg.Cluster
	out.ID = string(node)
	if node != c.ID() {
		r.served.Store(new(time.Now()))
	}
	view, err := c.Consistent(ctx)
	switch {
	case node == c.ID() && errors.Is(err, cluster.ErrRemoved) || c.View().Removed(node):
		out.Done = true
		return out, nil
	case err != nil:
		return out, err
	}
	m := view.Member(node)
	if m == nil {
		return out, cluster.ErrUnknownNode
	}
	out.Name = m.Name
	out.Warnings = dependents(view, m)
	out.Begun = m.Leaving
	busy, askErr := r.work.Ask(ctx, node, false)
	now := situation{leaving: m.Leaving, responds: askErr == nil, alive: c.Alive(node), force: force, begun: begun, ephemeral: m.Ephemeral()}
	for _, next := range plan(now) {
		switch next {
		case refuseResumed:
			err = errdefs.New(errdefs.ErrConflict, "`covey node resume` has canceled the deletion")
		case awaitResponse:
			out.Progress = "it does not respond, but is not known to be down; --force does not wait for it"
		case checkLoss:
			out.Progress, err = r.checkLoss(ctx, view, m, force)
		case markLeaving:
			if askErr == nil {
				r.cfg.HandOver(ctx, node)
			}
			err = r.begin(ctx, m)
			out.Progress = "draining"
			out.Begun = err == nil
		case awaitEmpty:
			if out.Progress, err = r.empty(ctx, m, busy); err != nil {
				out.Progress = "waiting, because " + err.Error()
				err = nil
			}
		}
		if err != nil || out.Progress != "" {
			return out, err
		}
	}
	if m.Ephemeral() {
		return r.remove(ctx, node, out)
	}
	if census, err := r.cfg.Blobs.Copies(ctx, clusterstore.Summary); err == nil && census.Lost+census.Unavailable > 0 {
		out.Warnings = append(out.Warnings, "some data has no intact copy on a reachable node; see `covey cluster lost list`")
	}
	return r.remove(ctx, node, out)
}

// remove takes the last step of a deletion, and completes out.
func (r *Retirer) remove(ctx context.Context, node state.NodeID, out wire.Removal) (_ wire.Removal, err error) {
	c := r.cfg.Cluster
	if err = c.RemoveMember(ctx, node); errors.Is(err, cluster.ErrWouldLoseQuorum) {
		out.Progress = "waiting for the other voters: " + errors.Unwrap(err).Error()
		return out, nil
	}
	out.Done = err == nil
	if out.Done && node != c.ID() {
		if view, err := c.Consistent(ctx); err == nil {
			c.AwaitApplied(ctx, view.Index())
		}
	}
	return out, err
}

// Release is cluster.Cluster.Release, but gives healthy voters time to settle, and its error has a remedy.
func (r *Retirer) Release(ctx context.Context, node state.NodeID, dryRun bool) error {
	c := r.cfg.Cluster
	view := c.View()
	var down []string
	for _, other := range view.PermanentMembers() {
		if other.ID != node && !c.Alive(other.ID) {
			down = append(down, string(other.ID))
		}
	}
	// If no other node may vote, the state refuses the change, and says why.
	if !slices.ContainsFunc(view.Members(), func(m *state.Member) bool { return m.ID != node && m.MayVote() }) {
		return nil
	}
	for begun := time.Now(); ; {
		err := c.Release(ctx, node, dryRun)
		if err == nil {
			return nil
		} else if len(down) > 0 && errors.Is(err, cluster.ErrWouldLoseQuorum) {
			return errdefs.WithRemedy(err, "first start or delete "+strings.Join(view.NodeNames(down), " and "))
		} else if time.Since(begun) > settleTime || !backoff.Sleep(ctx, stepEvery) {
			return errdefs.WithRemedy(err, "see `covey status`")
		}
	}
}

// begin marks a node as leaving, unless the others could not do without it.
func (r *Retirer) begin(ctx context.Context, m *state.Member) error {
	c := r.cfg.Cluster
	if err := r.Release(ctx, m.ID, true); err != nil {
		return err
	}
	result, err := c.Propose(ctx, &clusterpb.Command{Op: &clusterpb.Command_SetDraining{
		SetDraining: &clusterpb.SetDraining{Id: string(m.ID), Draining: true, Leaving: true},
	}})
	if err != nil {
		return err
	}
	c.AwaitApplied(ctx, state.Index(result.GetIndex())) // from now on, no write counts on the node
	return state.Refused(result)
}

// checkLoss refuses if an unreachable node may have the last copy of anything. Once the node is leaving,
// it has the other last copies read, and returns the progress of that.
func (r *Retirer) checkLoss(ctx context.Context, view *state.View, m *state.Member, force bool) (progress string, _ error) {
	census, err := r.cfg.Blobs.Copies(ctx, clusterstore.Exact)
	switch {
	case err == nil && !slices.Contains(census.Unreachable, string(m.ID)):
		return "", errdefs.New(errdefs.ErrNoLeader, m.Name+" responds to the leader, but not to this node; try again, or through another node")
	case force:
		return "", nil
	case err == nil && m.Leaving && len(census.Heirs) > 0:
		progress, _ = r.verifying(ctx, census.Heirs)
		if progress != "" {
			return progress, nil
		}
		census, err = r.cfg.Blobs.Copies(ctx, clusterstore.Exact) // they may have found damage
	}
	if err != nil {
		return "", err
	}
	names, err := r.cfg.Describe(ctx, census.Absent)
	if err != nil || len(names) == 0 {
		return "", err
	}
	if len(names) > namesShown {
		names = append(names[:namesShown], fmt.Sprintf("and %d more, which `covey cluster lost list` shows", len(names)-namesShown))
	}
	return "", errdefs.New(errdefs.ErrConflict, fmt.Sprintf("%s is down, and no reachable node has a copy of:\n  %s\nStart %s, or use --force to give up this data",
		m.Name, strings.Join(names, "\n  "), strings.Join(view.NodeNames(census.Unreachable), " or ")))
}

// empty returns what a running node still does or holds, or "" once it can be removed.
func (r *Retirer) empty(ctx context.Context, m *state.Member, busy work) (progress string, _ error) {
	if busy.Running > 0 {
		return fmt.Sprintf("waiting for running calls: %d left", busy.Running), nil
	}
	if busy.Stopping > 0 {
		return busy.stopping(), nil
	}
	if progress, err := r.moving(ctx, m, clusterstore.Summary); progress != "" || err != nil {
		return progress, err
	}
	if served := r.served.Load(); m.ID == r.cfg.Cluster.ID() && served != nil && time.Since(*served) < 2*replyAfter {
		return "waiting for the other deletions that it serves", nil
	}
	switch busy, err := r.work.Ask(ctx, m.ID, true); {
	case err != nil:
		return "it does not respond", nil
	case !busy.Closed:
		return "waiting for load balancers to notice", nil
	case busy.Running+busy.Entered > 0:
		return fmt.Sprintf("waiting for the calls that it has passed on: %d left", max(busy.Running, busy.Entered)), nil
	case busy.Stopping > 0:
		return busy.stopping(), nil
	}
	return r.moving(ctx, m, clusterstore.Exact) // it can commit nothing that this would miss
}

// moving describes the blobs that still depend on a node, or returns "" if none does.
func (r *Retirer) moving(ctx context.Context, m *state.Member, detail clusterstore.Detail) (progress string, _ error) {
	if m.Ephemeral() {
		return "", nil
	}
	node := m.ID
	census, err := r.cfg.Blobs.Copies(ctx, detail)
	left, counted := census.Stranded[string(node)]
	switch {
	case err != nil:
		return "", err
	case !counted && detail == clusterstore.Summary:
		return r.moving(ctx, m, clusterstore.Exact)
	case !counted:
		return "it does not list its blobs to the leader; see its log, or stop it and repeat the command", nil
	case left == 0:
		if progress, err = r.verifying(ctx, census.Heirs); progress != "" || len(census.Heirs) == 0 || detail == clusterstore.Summary {
			return progress, err
		}
		// It may have just found damage.
		if census, err = r.cfg.Blobs.Copies(ctx, detail); census.Stranded[string(node)] > 0 {
			progress = "replacing damaged copies"
		}
		return progress, err
	}
	return describeMove(r.cfg.Cluster.View(), census, node), nil
}

// verifying has the nodes that will hold a last copy read their blobs, because a census counts damaged
// files too. It returns "" once they have.
func (r *Retirer) verifying(ctx context.Context, heirs []string) (progress string, _ error) {
	for _, heir := range heirs {
		if left, err := r.verify.Ask(ctx, state.NodeID(heir), struct{}{}); left > 0 || err != nil {
			return fmt.Sprintf("verifying the blobs on %s: %d left", r.cfg.Cluster.View().NodeNames([]string{heir})[0], left), err
		}
	}
	return "", nil
}
