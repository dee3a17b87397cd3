package management

import (
	"context"
	"io"
	"iter"
	"net/http"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/invoke"
)

// Operations is what operators ask of a cluster beyond its control state.
type Operations interface {
	// Nodes returns every member, asking the live ones for what only they know.
	Nodes(ctx context.Context) []wire.NodeStatus
	Status(ctx context.Context) wire.Status
	// Warm has instances of a version started where those versions are warm whose calls
	// it is to take over, and tells how far they are without waiting for them.
	Warm(ctx context.Context, version *state.Version, like []state.VersionNumber, in wire.WarmRequest) wire.WarmReport
	// Drain starts or ends the evacuation of a node.
	Drain(ctx context.Context, node state.NodeID, on bool) error
	// Remove burns a node's id.
	Remove(ctx context.Context, node state.NodeID) error
	// Logs yields lines of all nodes in order; with Follow until ctx ends.
	Logs(ctx context.Context, query wire.LogQuery) iter.Seq2[wire.LogLine, error]
	Usage(ctx context.Context, query wire.UsageQuery) (wire.UsageReport, error)
	// Top yields what the cluster did in each interval, as it ends.
	Top(ctx context.Context, query wire.TopQuery) iter.Seq[wire.Top]
	// Explain finds an invocation's record on whichever node it entered, or
	// returns an error that is [plugins.ErrNotFound].
	Explain(ctx context.Context, requestID string) (*invoke.Record, error)
	// JoinToken returns a token for nodes to join with; uses 0 means any number.
	JoinToken(ctx context.Context, ttl time.Duration, uses int) (string, error)
	// Backup writes state and code at one index.
	Backup(ctx context.Context, w io.Writer) error
	// Ready returns the checks of readiness, quickly and without the network.
	Ready(ctx context.Context) []wire.Check
}

// Cluster serves the status of the cluster, its nodes and backups.
// It is safe for concurrent use. Package api documents and sets its fields.
type Cluster struct {
	Control    rest.Control
	Operations Operations
	Logger     zerolog.Logger
}

// Routes lists the endpoints that s serves.
func (s *Cluster) Routes() []rest.Route {
	return []rest.Route{
		{Method: "GET", Path: "/v1/status", Action: auth.Read, On: rest.OnCluster, Handle: s.status},
		{Method: "GET", Path: "/v1/nodes", Action: auth.Read, On: rest.OnCluster, Handle: s.listNodes},
		{Method: "POST", Path: "/v1/nodes/{node}/drain", Action: auth.Admin, On: rest.OnCluster, Handle: s.drainNode},
		{Method: "DELETE", Path: "/v1/nodes/{node}", Action: auth.Admin, On: rest.OnCluster, Handle: s.removeNode},
		{Method: "GET", Path: "/v1/backup", Action: auth.Admin, On: rest.OnCluster, Handle: s.backup},
	}
}

// status serves GET /v1/status: the cluster as this node sees it.
func (s *Cluster) status(c *rest.Request) error {
	return c.Reply(http.StatusOK, s.Operations.Status(c.R.Context()))
}

// listNodes serves GET /v1/nodes.
func (s *Cluster) listNodes(c *rest.Request) error {
	out := wire.List[wire.NodeStatus]{Items: s.Operations.Nodes(c.R.Context())}
	if out.Items == nil {
		out.Items = []wire.NodeStatus{}
	}
	return c.Reply(http.StatusOK, out)
}

// node finds the member that a path names: by id, or by a name that only one
// member has.
func (s *Cluster) node(c *rest.Request) (state.NodeID, error) {
	text := c.R.PathValue("node")
	view := s.Control.View()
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
	if err := s.Operations.Drain(c.R.Context(), id, in.On); err != nil {
		return err
	}
	s.Logger.Info().Str("node", string(id)).Bool("on", in.On).Str("by", string(c.Caller.ID)).Msg("node drain changed")
	return c.NoContent()
}

// removeNode serves DELETE /v1/nodes/{node}, which burns its id.
func (s *Cluster) removeNode(c *rest.Request) error {
	id, err := s.node(c)
	if err != nil {
		return err
	}
	if err := s.Operations.Remove(c.R.Context(), id); err != nil {
		return err
	}
	s.Logger.Info().Str("node", string(id)).Str("by", string(c.Caller.ID)).Msg("node removed")
	return c.NoContent()
}

// backup serves GET /v1/backup. A backup that breaks off is cut, so that no
// client takes it for whole.
func (s *Cluster) backup(c *rest.Request) error {
	rest.SetReadDeadline(c.W, time.Time{})
	out := &backupWriter{w: c.W}
	s.Logger.Info().Str("by", string(c.Caller.ID)).Msg("backup taken")
	if err := s.Operations.Backup(c.R.Context(), out); err != nil {
		if !out.started {
			return err
		}
		s.Logger.Error().Err(err).Str("invocation", c.ID).Msg("backup broke off")
		panic(http.ErrAbortHandler) // net/http's own way to cut an answer short
	}
	return nil
}

// backupWriter sends the header with the first byte, so that a backup that
// cannot begin is a plain error.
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
