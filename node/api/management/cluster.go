package management

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/scheduler/assign"
)

// Health reports on the cluster and its nodes. Package inspect implements and documents it.
type Health interface {
	Status(ctx context.Context) wire.Status
	Nodes(ctx context.Context) []wire.NodeStatus
	Diagnose(ctx context.Context) []wire.Finding
	Profile(ctx context.Context, node state.NodeID, kind string, length time.Duration) ([]byte, error)
}

// Members admits nodes to the cluster. Package cluster documents the methods.
type Members interface {
	CreateJoinToken(ctx context.Context, ttl time.Duration, uses int) (string, error)
	CreateEphemeralToken(ctx context.Context, ttl time.Duration, uses int) (string, error)
}

// Retirer takes nodes out of service. Package retire implements and documents it.
type Retirer interface {
	Drain(ctx context.Context, node state.NodeID, on bool) error
	Release(ctx context.Context, node state.NodeID, dryRun bool) error
	Delete(ctx context.Context, node state.NodeID, force, begun bool) (wire.Removal, error)
	Expel(ctx context.Context, node state.NodeID) (wire.Removal, error)
}

// LostData finds data without a copy. Package lost implements and documents it.
type LostData interface {
	List(ctx context.Context) (wire.LostReport, error)
	Discard(ctx context.Context) (wire.LostReport, error)
}

// Cluster serves the status of the cluster, its nodes and backups.
// It is safe for concurrent use. api.Config documents its fields.
type Cluster struct {
	Control rest.Control
	Health  Health
	Retirer Retirer
	Lost    LostData
	Backup  func(ctx context.Context, w io.Writer, recipients []string, withoutSecrets bool) error
	Logger  zerolog.Logger
}

// Routes lists the endpoints that s serves.
func (s *Cluster) Routes() []rest.Route {
	return []rest.Route{
		// Status describes the cluster as the responding node sees it.
		{Method: "GET", Path: "/v1/status", Action: auth.Read, On: rest.OnCluster, Handle: s.status, Out: wire.Status{}},
		// Diagnose checks every node's ports, clock, disk and sandbox. It can take several seconds.
		{Method: "GET", Path: "/v1/diagnosis", Action: auth.Read, On: rest.OnCluster, Handle: s.diagnose, Out: wire.List[wire.Finding]{}},
		// Nodes lists nodes.
		{Method: "GET", Path: "/v1/nodes", Action: auth.Read, On: rest.OnCluster, Handle: s.listNodes, Out: wire.List[wire.NodeStatus]{}},
		// Endpoints lists the URLs at which a client can reach the cluster, those of voters first. It omits nodes
		// that may never vote, which are not trusted with tokens.
		{Method: "GET", Path: "/v1/endpoints", Action: auth.Read, On: rest.OnVisible, Handle: s.listEndpoints, Out: wire.List[wire.Endpoint]{}},
		// Drain starts or stops draining a node.
		{Method: "POST", Path: "/v1/nodes/{node}/drain", Action: auth.Admin, On: rest.OnCluster, Handle: s.drainNode, In: wire.DrainRequest{}},
		// FreeShares gives the shares of maxConcurrency that a node has to other nodes at once, and lists their functions. The
		// node must be down. If it is only cut off, the functions may exceed their limits until its calls end.
		{Method: "POST", Path: "/v1/nodes/{node}/free-shares", Action: auth.Admin, On: rest.OnCluster, Handle: s.freeShares, Out: wire.List[string]{}},
		// Profile returns a pprof profile of a node's daemon. profile is cpu (the default), heap, allocs or goroutine. A CPU
		// profile takes as long as wait says: 10s by default, and at most 1m.
		{
			Method: "GET", Path: "/v1/nodes/{node}/profile", Action: auth.Admin, On: rest.OnCluster, NeedsVoter: true, Handle: s.profile,
			Out: rest.Media("*/*"), Params: "profile wait",
		},
		// UpdateNode changes a node's labels, or whether it may vote. Barring a voter returns once it has lost its votes.
		{Method: "PATCH", Path: "/v1/nodes/{node}", Action: auth.Admin, On: rest.OnCluster, Handle: rest.WithBody(s.updateNode), In: wire.NodeUpdate{}},
		// SetVoters chooses the number of voters in both Raft groups. The votes move in the background.
		{Method: "PUT", Path: "/v1/voters", Action: auth.Admin, On: rest.OnCluster, Handle: rest.WithBody(s.setVoters), In: wire.VotersRequest{}},
		// RemoveNode drains a node, moves its blobs and votes, and permanently retires its ID. While that is under way
		// the status is 202, and the request must be repeated. Unless force is true, it refuses if the node is down and
		// may hold the only copy of a blob. With now, it asks nothing of the node, and waits for neither calls nor blobs.
		{Method: "DELETE", Path: "/v1/nodes/{node}", Action: auth.Admin, On: rest.OnCluster, Handle: s.removeNode, Out: wire.Removal{}, Params: "force begun now"},
		// Lost lists the data that no reachable node has.
		{Method: "GET", Path: "/v1/lost", Action: auth.Admin, On: rest.OnCluster, Handle: s.listLost, Out: wire.LostReport{}},
		// DiscardLost deletes what references lost data. It refuses while an unreachable node may have the data.
		{Method: "DELETE", Path: "/v1/lost", Action: auth.Admin, On: rest.OnCluster, Handle: s.discardLost, Out: wire.LostReport{}},
		// Backup takes a backup of state and code at one index. Without a recipient, the header Covey-Warning says what a
		// restore would lose. With X-Covey-Confirm: true, the backup records that its owner accepts that loss.
		{Method: "GET", Path: "/v1/backup", Action: auth.Admin, On: rest.OnCluster, NeedsVoter: true, Handle: s.backup, Out: rest.Media("*/*"), Params: "recipient"},
	}
}

// status serves GET /v1/status: the cluster as this node sees it.
func (s *Cluster) status(c *rest.Request) error {
	return c.Reply(http.StatusOK, s.Health.Status(c.R.Context()))
}

// setVoters serves PUT /v1/voters.
func (s *Cluster) setVoters(c *rest.Request, in wire.VotersRequest) error {
	return c.Commit(&clusterpb.Command{Op: &clusterpb.Command_SetVoters{SetVoters: &clusterpb.SetVoters{Voters: in.Voters}}})
}

// diagnose serves GET /v1/diagnosis.
func (s *Cluster) diagnose(c *rest.Request) error {
	return c.Reply(http.StatusOK, wire.List[wire.Finding]{Items: s.Health.Diagnose(c.R.Context())})
}

// profile serves GET /v1/nodes/{node}/profile.
func (s *Cluster) profile(c *rest.Request) error {
	q := c.Query()
	kind := cmp.Or(q.OneOf("profile", "cpu", "heap", "allocs", "goroutine"), "cpu")
	length := q.Duration("wait", 10*time.Second)
	q.Check(length > 0 && length <= time.Minute, "a CPU profile may take up to 1m, not %v", length)
	if q.Err != nil {
		return q.Err
	}
	id, err := s.node(c)
	if err != nil {
		return err
	}
	rest.SetReadDeadline(c.W, time.Time{})
	profile, err := s.Health.Profile(c.R.Context(), id, kind, length)
	if err != nil {
		return rest.Error(http.StatusServiceUnavailable, wire.CodeUnavailable, "the node gave no profile: "+err.Error())
	}
	c.W.Header().Set("Content-Type", "application/octet-stream")
	c.W.Header().Set(wire.HeaderLength, strconv.Itoa(len(profile)))
	_, _ = c.W.Write(profile) // fails only if the client disconnected
	return nil
}

// listNodes serves GET /v1/nodes.
func (s *Cluster) listNodes(c *rest.Request) error {
	return c.Reply(http.StatusOK, wire.List[wire.NodeStatus]{Items: s.Health.Nodes(c.R.Context())})
}

// listEndpoints serves GET /v1/endpoints.
func (s *Cluster) listEndpoints(c *rest.Request) error {
	voters := []wire.Endpoint{}
	others := []wire.Endpoint{}
	for _, m := range s.Control.View().Members() {
		endpoint := wire.Endpoint{URL: "https://" + m.APIAddress}
		if m.Role == clusterpb.Role_ROLE_VOTER {
			voters = append(voters, endpoint)
		} else if m.MayVote() {
			others = append(others, endpoint)
		}
	}
	return c.Reply(http.StatusOK, wire.List[wire.Endpoint]{Items: append(voters, others...)})
}

// node resolves the id or unique name in the path to a member.
func (s *Cluster) node(c *rest.Request) (state.NodeID, error) {
	return findNode(s.Control.View(), c.R.PathValue("node"))
}

func findNode(view *state.View, text string) (state.NodeID, error) {
	if m := view.Member(state.NodeID(text)); m != nil {
		return m.ID, nil
	}
	var found state.NodeID
	for _, m := range view.Members() {
		if m.Name != text {
			continue
		}
		if found != "" {
			return "", rest.Error(http.StatusConflict, wire.CodeConflict, "several nodes are named "+text+": give the id")
		}
		found = m.ID
	}
	if found == "" {
		return "", rest.NotFound("there is no node " + text)
	}
	return found, nil
}

// updateNode serves PATCH /v1/nodes/{node}.
func (s *Cluster) updateNode(c *rest.Request, in wire.NodeUpdate) error {
	id, err := s.node(c)
	if err != nil {
		return err
	}
	op := &clusterpb.UpdateMember{Id: string(id), SetLabels: in.SetLabels, RemoveLabels: in.RemoveLabels, NeverVote: in.NeverVote}
	if op.GetNeverVote() {
		if err := s.Retirer.Release(c.R.Context(), id, true); err != nil {
			return err
		}
	}
	if _, err := c.Propose(&clusterpb.Command{Op: &clusterpb.Command_UpdateMember{UpdateMember: op}}); err != nil {
		return err
	}
	if op.GetNeverVote() {
		if err := s.Retirer.Release(c.R.Context(), id, false); err != nil {
			return err
		}
	}
	return c.NoContent()
}

// drainNode serves POST /v1/nodes/{node}/drain.
func (s *Cluster) drainNode(c *rest.Request) error {
	in := wire.DrainRequest{On: true}
	if err := c.Decode(&in); err != nil {
		return err
	}
	id, err := s.node(c)
	if err != nil {
		return err
	}
	if err := s.Retirer.Drain(c.R.Context(), id, in.On); err != nil {
		return err
	}
	return c.NoContent()
}

// freeShares serves POST /v1/nodes/{node}/free-shares.
func (s *Cluster) freeShares(c *rest.Request) error {
	id, err := s.nodeOrTombstone(c)
	if err != nil {
		return err
	}
	up := func(n wire.NodeStatus) bool { return n.ID == string(id) && (n.Alive || n.Error == "") }
	if slices.ContainsFunc(s.Health.Nodes(c.R.Context()), up) {
		return rest.Error(http.StatusConflict, wire.CodeConflict, "the node is up, and may be running calls; to move its shares, run `covey node drain`")
	}
	freed, err := assign.FreeShares(c.R.Context(), s.Control, id)
	if err != nil {
		return err
	}
	out := wire.List[string]{Items: []string{}}
	for _, f := range freed {
		out.Items = append(out.Items, f.String())
	}
	return c.Reply(http.StatusOK, out)
}

// nodeOrTombstone is like node, but also finds one that was deleted.
func (s *Cluster) nodeOrTombstone(c *rest.Request) (state.NodeID, error) {
	id, err := s.node(c)
	if text := c.R.PathValue("node"); err != nil && rest.FailureOf(err).Status == http.StatusNotFound {
		for _, gone := range s.Control.View().Tombstones() {
			if string(gone.ID) == text || gone.Name == text {
				id = gone.ID
				err = nil
			}
		}
	}
	return id, err
}

// removeNode serves DELETE /v1/nodes/{node}, which retires the node's id.
func (s *Cluster) removeNode(c *rest.Request) error {
	id, err := s.nodeOrTombstone(c) // a deletion can be repeated
	if err != nil {
		return err
	}
	rest.SetReadDeadline(c.W, time.Time{})
	var out wire.Removal
	if query := c.R.URL.Query(); query.Get("now") == "true" {
		out, err = s.Retirer.Expel(c.R.Context(), id)
	} else {
		out, err = s.Retirer.Delete(c.R.Context(), id, query.Get("force") == "true", query.Get("begun") == "true")
	}
	if err != nil {
		return err
	} else if !out.Done {
		return c.Reply(http.StatusAccepted, out)
	}
	return c.Reply(http.StatusOK, out)
}

// listLost serves GET /v1/lost.
func (s *Cluster) listLost(c *rest.Request) error {
	return replyLost(c, s.Lost.List)
}

// discardLost serves DELETE /v1/lost.
func (s *Cluster) discardLost(c *rest.Request) error { return replyLost(c, s.Lost.Discard) }

func replyLost(c *rest.Request, do func(context.Context) (wire.LostReport, error)) error {
	rest.SetReadDeadline(c.W, time.Time{})
	report, err := do(c.R.Context())
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, report)
}

// backup serves GET /v1/backup. If the backup fails midway, it aborts the connection so
// that the client notices.
func (s *Cluster) backup(c *rest.Request) error {
	rest.SetReadDeadline(c.W, time.Time{})
	out := &backupWriter{w: c.W}
	c.AuditRead()
	recipients := c.R.URL.Query()["recipient"]
	if lost := s.Control.View().DescribeSealed(); len(recipients) == 0 && len(lost) > 0 {
		if len(lost) > 3 {
			lost = append(lost[:3], fmt.Sprintf("%d more", len(lost)-3))
		}
		c.W.Header().Set(wire.HeaderWarning, "this backup has no sealing key, so a restore will lose: "+strings.Join(lost, ", "))
	}
	if err := s.Backup(c.R.Context(), out, recipients, c.R.Header.Get(wire.HeaderConfirm) == "true"); err != nil {
		if !out.started {
			return err
		}
		s.Logger.Error().Err(err).Str("invocation", c.ID).Msg("backup interrupted")
		panic(http.ErrAbortHandler) // net/http aborts the response
	}
	return nil
}

// backupWriter delays the header until the first byte, so that an early failure becomes
// a normal error response.
type backupWriter struct {
	w       http.ResponseWriter
	started bool
}

func (b *backupWriter) Write(p []byte) (int, error) {
	if !b.started {
		b.started = true
		b.w.Header().Set("Content-Type", "application/octet-stream")
		b.w.WriteHeader(http.StatusOK)
	}
	return b.w.Write(p)
}
