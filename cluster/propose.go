package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/oklog/ulid/v2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/feature"
	"github.com/covey-dev/covey/internal/rpcerr"
)

// Propose commits a command and returns its result once it is visible in this node's
// View. It forwards to the leader and retries with the same command ID until ctx is done,
// or for Timings.Propose if ctx has no deadline. On a non-voter it returns ErrNotVoter,
// except for the commands of [state.View.FromNonVoter].
//
// A command that the leader or the state machine refuses is not an error; see state.Refused.
// ErrNoLeader, errdefs.ErrOverloaded and errdefs.ErrDiskFull mean that nothing changed. After
// errdefs.ErrOutcomeUnknown the command may or may not be applied. An empty ID
// is filled in on a copy of the command.
func (c *Cluster) Propose(ctx context.Context, command *clusterpb.Command) (*clusterpb.Result, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.cfg.Timings.Propose)
		defer cancel()
	}
	command = c.complete(attribute(ctx, command))
	command.Node = string(cmp.Or(Origin(ctx), c.id.ID))
	// The leader checks again, but an older one could not tell which features these are.
	if refused, err := c.requireFeatures(ctx, feature.Used(command)); refused != nil || err != nil {
		return refused, err
	}
	ctx, cancel := c.group.WhileLed(ctx)
	defer cancel()
	result, err := c.proposeUntil(ctx, command)
	if errors.Is(err, ErrDenied) && !errors.Is(err, errdefs.ErrOutcomeUnknown) {
		return nil, ErrNotVoter
	} else if err != nil {
		return nil, fmt.Errorf("propose: %w", err)
	}
	if err := c.awaitPosition(ctx, state.Index(result.GetIndex())); err != nil {
		// The command is committed; this node is just behind.
		c.log.Debug().Err(err).Uint64("index", result.GetIndex()).Msg("committed write is not yet visible locally")
	}
	return result, nil
}

// complete returns a copy of command with its ID filled in.
func (c *Cluster) complete(command *clusterpb.Command) *clusterpb.Command {
	command = proto.CloneOf(command)
	if command.GetId() == "" {
		command.Id = ulid.Make().String()
	}
	return command
}

// proposeUntil retries until it gets a result or ctx is done.
func (c *Cluster) proposeUntil(ctx context.Context, command *clusterpb.Command) (*clusterpb.Result, error) {
	// sent records whether any attempt may have taken effect.
	sent := false
	var result *clusterpb.Result
	gaveUp, err := c.atLeader(ctx, func(ctx context.Context, node raftgroup.NodeID) (retry bool, err error) {
		result, err = c.proposeOnce(ctx, command, state.NodeID(node))
		retry, maybe := classifyProposeError(err)
		sent = sent || maybe
		return retry, err
	})
	switch {
	case err == nil:
		return result, nil
	case sent: // even if the last attempt was rejected
		return nil, fmt.Errorf("%w: %w", errdefs.ErrOutcomeUnknown, err)
	case gaveUp:
		return nil, fmt.Errorf("%w: %w", ErrNoLeader, err)
	}
	return nil, err
}

// atLeader is [raftgroup.Group.AtLeader] for the control group.
func (c *Cluster) atLeader(ctx context.Context, attempt func(context.Context, raftgroup.NodeID) (bool, error)) (gaveUp bool, err error) {
	gaveUp, err = c.group.AtLeader(ctx, raftgroup.Request{
		Find: c.likelyLeader, Backoff: backoff.New(c.cfg.Timings.Retry, c.cfg.Timings.RetryMax),
		Attempt: func(ctx context.Context, leader raftgroup.NodeID) (bool, error) {
			select {
			case <-c.removed: // peers only break its connections, which looks like a reason to retry
				return false, ErrRemoved
			default:
				return attempt(ctx, leader)
			}
		},
	})
	if gaveUp {
		err = stopReason(ctx, err)
	}
	return gaveUp, err
}

// stopReason explains why retries stopped: the lost quorum, or else the last error.
func stopReason(ctx context.Context, last error) error {
	if cause := context.Cause(ctx); errors.Is(cause, raftgroup.ErrNoQuorum) {
		return cause
	}
	return last
}

// classifyProposeError reports whether a retry may succeed, and whether the failed
// attempt may have taken effect.
func classifyProposeError(err error) (retry, sent bool) {
	if _, ok := errors.AsType[*rpcerr.NotLeaderError](err); ok {
		return true, false
	}
	switch {
	case errors.Is(err, errdefs.ErrOutcomeUnknown):
		return true, true
	case errors.Is(err, errdefs.ErrOverloaded), errors.Is(err, errdefs.ErrDiskFull), errors.Is(err, errdefs.ErrTooLarge),
		errors.Is(err, ErrRemoved), errors.Is(err, ErrClosed), errors.Is(err, ErrTooNew), errors.Is(err, ErrDenied):
		return false, false
	case errors.Is(err, ErrUnreachable), errors.Is(err, ErrNoLeader), errors.Is(err, ErrUnknownNode):
		return true, false
	}
	switch status.Code(err) {
	case codes.Unimplemented, codes.InvalidArgument:
		return false, false
	default:
		// Broken connections and timeouts: the request may have arrived.
		return true, true
	}
}

// proposeOnce proposes locally on the leader and forwards otherwise.
func (c *Cluster) proposeOnce(ctx context.Context, command *clusterpb.Command, leader state.NodeID) (*clusterpb.Result, error) {
	if leader == "" {
		return nil, ErrNoLeader
	}
	if leader == c.id.ID {
		return c.proposeHere(ctx, command)
	}
	conn, err := c.conns.ready(ctx, leader)
	if err != nil {
		return nil, err
	}
	res, err := clusterpb.NewControlServiceClient(conn).Propose(ctx, &clusterpb.ProposeRequest{Command: command})
	if err != nil {
		return nil, fromStatus(err)
	}
	return res.GetResult(), nil
}

// likelyLeader returns the node to send a request to, or "".
func (c *Cluster) likelyLeader() raftgroup.NodeID {
	if leader := c.Leader(); leader != "" {
		return raftgroup.NodeID(leader)
	}
	return raftgroup.NodeID(c.anyVoter())
}

// proposeHere judges, timestamps and commits a command on the leader.
func (c *Cluster) proposeHere(ctx context.Context, command *clusterpb.Command) (*clusterpb.Result, error) {
	if err := c.fsm.Halted(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrTooNew, err)
	}
	command = proto.CloneOf(command) // a retry may go to another leader, which must not get these bounds
	c.stamp(ctx, command)
	command.Bounds = c.View().Bounds(command)
	data, err := state.Encode(command)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errdefs.ErrTooLarge, err)
	}
	if err := state.CheckEntry(data); err != nil { // every node would halt
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if refused := c.View().Admit(command, c.cfg.CheckRanges); refused != nil {
		c.auditRefusal(ctx, command, refused)
		return refused, nil
	}
	if refused, err := c.requireFeatures(ctx, feature.Used(command)); refused != nil || err != nil {
		return refused, err
	}
	if op := command.GetRequireFeatures(); op != nil {
		// A request that would change nothing stays out of the log, which retries would otherwise fill.
		c.removeAbsentWithout(ctx, op.GetNames())
		view := c.View()
		if refusal := view.RefuseFeatures(op.GetNames()); refusal != nil || feature.Missing(op.GetNames(), view.Features()) == nil {
			return &clusterpb.Result{Refusal: refusal}, nil
		}
	}
	propose := c.group.Propose
	if state.IsSystemWrite(command) || c.View().FreesSpace(command) {
		propose = c.group.ProposeSystem
	}
	response, _, err := propose(ctx, data)
	if err != nil {
		return nil, fromGroup(err)
	}
	outcome, ok := response.(applied)
	if !ok {
		return nil, fmt.Errorf("state machine returned %T: %w", response, errdefs.ErrOutcomeUnknown)
	}
	if outcome.err != nil {
		return nil, fmt.Errorf("%w: %w", errdefs.ErrOutcomeUnknown, outcome.err)
	}
	return outcome.result, nil
}

// auditRefusal records a command that stays out of the log. The refusal stands even if that fails.
func (c *Cluster) auditRefusal(ctx context.Context, command *clusterpb.Command, refused *clusterpb.Result) {
	record := c.View().AuditRefusal(command, refused)
	if record == nil {
		return
	}
	if _, err := c.proposeHere(ctx, record); err != nil {
		c.log.Warn().Err(err).Msg("failed to record a refused command")
	}
}

// Leader returns the current leader, or "" if it is unknown.
func (c *Cluster) Leader() state.NodeID {
	if id, _ := c.group.Leader(); id != "" {
		return state.NodeID(id)
	}
	if id := c.feedLeader.Load(); id != nil {
		return *id
	}
	return ""
}

// IsLeader reports whether this node believes it is the leader.
func (c *Cluster) IsLeader() bool { return c.group.IsLeader() }

// anyVoter returns a random other voter to ask for the leader. If the state lists none,
// it returns a random known peer.
func (c *Cluster) anyVoter() state.NodeID {
	var voters, others []state.NodeID
	for _, m := range c.View().Members() {
		switch {
		case m.ID == c.id.ID:
		case m.Role == clusterpb.Role_ROLE_VOTER:
			voters = append(voters, m.ID)
		default:
			others = append(others, m.ID)
		}
	}
	if len(voters) == 0 {
		for _, p := range c.dir.peers() {
			voters = append(voters, p.ID)
		}
	}
	if len(voters) == 0 {
		voters = others
	}
	if len(voters) == 0 {
		return ""
	}
	return voters[rand.IntN(len(voters))]
}

// awaitPosition waits until this node's state has reached an index.
func (c *Cluster) awaitPosition(ctx context.Context, index state.Index) error {
	for {
		position, changed := c.fsm.Position()
		if position >= index {
			return nil
		}
		if err := c.fsm.Halted(); err != nil {
			return fmt.Errorf("%w: %w", ErrTooNew, err)
		}
		if awaited := c.feedAwaited.Load(); awaited != nil {
			(*awaited)()
		}
		select {
		case <-changed:
		case <-c.closing:
			return ErrClosed
		case <-c.removed: // it gets no more entries, not even that of its removal
			return ErrRemoved
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// awaitBootstrap waits until the cluster's first command is applied. It returns false
// if ctx is done first.
func (c *Cluster) awaitBootstrap(ctx context.Context) bool {
	for {
		_, changed := c.fsm.Position()
		if c.View().ClusterID() != "" {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}
