package node

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/node/nodepb"
	"github.com/covey-dev/covey/node/telemetry/usage"
)

// askTimeout bounds a query to another node. Operators prefer a partial result to a
// long wait.
const askTimeout = 2 * time.Second

// peerClient queries a node, either this one or another over gRPC.
type peerClient interface {
	Usage(ctx context.Context, req *nodepb.UsageRequest) (*nodepb.UsageReply, error)
	Explain(ctx context.Context, req *nodepb.ExplainRequest) (*nodepb.ExplainReply, error)
	Access(ctx context.Context, req *nodepb.AccessRequest) (*nodepb.AccessReply, error)
	History(ctx context.Context, req *nodepb.HistoryRequest) (*nodepb.HistoryReply, error)
	Status(ctx context.Context, req *nodepb.StatusRequest) (*nodepb.StatusReply, error)
	Traffic(ctx context.Context, req *nodepb.TrafficRequest) (*nodepb.TrafficReply, error)
}

var (
	_ peerClient = (*peerServer)(nil)
	_ peerClient = otherNode{}
)

// otherNode is the peerClient of a remote node.
type otherNode struct{ client nodepb.QueryClient }

func (o otherNode) Usage(ctx context.Context, req *nodepb.UsageRequest) (*nodepb.UsageReply, error) {
	return o.client.Usage(ctx, req)
}

func (o otherNode) Explain(ctx context.Context, req *nodepb.ExplainRequest) (*nodepb.ExplainReply, error) {
	return o.client.Explain(ctx, req)
}

func (o otherNode) Access(ctx context.Context, req *nodepb.AccessRequest) (*nodepb.AccessReply, error) {
	return o.client.Access(ctx, req)
}

func (o otherNode) History(ctx context.Context, req *nodepb.HistoryRequest) (*nodepb.HistoryReply, error) {
	return o.client.History(ctx, req)
}

func (o otherNode) Status(ctx context.Context, req *nodepb.StatusRequest) (*nodepb.StatusReply, error) {
	return o.client.Status(ctx, req)
}

func (o otherNode) Traffic(ctx context.Context, req *nodepb.TrafficRequest) (*nodepb.TrafficReply, error) {
	return o.client.Traffic(ctx, req)
}

// ask queries all members concurrently, including this node, and returns when each has
// responded or failed. It calls do on one goroutine per node.
func (n *Node) ask(ctx context.Context, do func(ctx context.Context, m *state.Member, a peerClient) error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, m := range n.cluster.View().Members() {
		wg.Go(func() {
			a, err := n.peerClient(ctx, m.ID)
			if err == nil {
				err = do(ctx, m, a)
			}
			if err != nil {
				n.log.Debug().Str("peer", string(m.ID)).Err(err).Msg("node did not respond")
			}
		})
	}
	wg.Wait()
}

func (n *Node) peerClient(ctx context.Context, id state.NodeID) (peerClient, error) {
	if id == n.cluster.ID() {
		return &peerServer{node: n}, nil
	}
	conn, err := n.cluster.Conn(ctx, id)
	if err != nil {
		return nil, err
	}
	return otherNode{nodepb.NewQueryClient(conn)}, nil
}

// peerServer serves queries about this node.
type peerServer struct {
	nodepb.UnimplementedQueryServer
	node *Node
}

// Logs implements nodepb.QueryServer.
func (q *peerServer) Logs(req *nodepb.LogsRequest, stream grpc.ServerStreamingServer[nodepb.LogLine]) error {
	query := executor.LogQuery{
		App: req.GetApp(), Function: req.GetFunction(), RequestID: req.GetRequestId(),
		Tail: int(req.GetTail()), Follow: req.GetFollow(), Level: req.GetLevel(), Text: req.GetText(),
	}
	if since := req.GetSinceUnixNano(); since != 0 {
		query.Since = time.Unix(0, since)
	}
	return q.node.ownLogs(stream.Context(), query, func(function string, line *executor.LogLine) error {
		return stream.Send(&nodepb.LogLine{
			TimeUnixNano: line.Time.UnixNano(), App: query.App, Function: function, Version: line.Version,
			Instance: line.Instance, RequestId: line.RequestID, Stream: line.Stream, Level: line.Level, Text: textOf(*line),
		})
	})
}

// textOf returns a line's message followed by its structured fields.
func textOf(line executor.LogLine) string {
	if len(line.Fields) == 0 {
		return line.Message
	}
	return line.Message + " " + string(line.Fields)
}

// Usage implements nodepb.QueryServer.
func (q *peerServer) Usage(_ context.Context, req *nodepb.UsageRequest) (*nodepb.UsageReply, error) {
	reply := &nodepb.UsageReply{}
	for _, r := range q.node.journal.Rows(req.GetApp()) {
		reply.Rows = append(reply.Rows, rowToPB(r))
	}
	return reply, nil
}

func rowToPB(r usage.Row) *nodepb.UsageRow {
	return &nodepb.UsageRow{
		App: r.App, Function: r.Function, HourUnix: r.Hour, Invocations: r.Invocations, Errors: r.Errors,
		BilledMs: r.BilledMS, CpuMs: r.CPUMS, MemoryMibMs: r.MemoryMiBMS, BytesIn: r.BytesIn, BytesOut: r.BytesOut,
		NetworkBytesIn: r.NetworkBytesIn, NetworkBytesOut: r.NetworkBytesOut,
		ColdStarts: r.ColdStarts, InitMs: r.InitMS,
	}
}

// Explain implements nodepb.QueryServer.
func (q *peerServer) Explain(_ context.Context, req *nodepb.ExplainRequest) (*nodepb.ExplainReply, error) {
	record, ok := q.node.records.Find(req.GetRequestId())
	if !ok || req.GetApp() != "" && req.GetApp() != record.App {
		record, ok = q.node.history.Find(req.GetApp(), req.GetRequestId())
	}
	if !ok {
		return &nodepb.ExplainReply{}, nil
	}
	raw, err := json.Marshal(record)
	if err != nil {
		return nil, fmt.Errorf("encode record: %w", err)
	}
	return &nodepb.ExplainReply{Found: true, Record: raw}, nil
}

// Ping implements nodepb.QueryServer.
func (q *peerServer) Ping(context.Context, *nodepb.PingRequest) (*nodepb.PingReply, error) {
	reply := &nodepb.PingReply{}
	for _, s := range q.node.settledShares() {
		reply.Settled = append(reply.Settled, &nodepb.SettledShare{
			App: string(s.function.App), Function: string(s.function.Name), Since: uint64(s.since),
		})
	}
	return reply, nil
}

// Status implements nodepb.QueryServer.
func (q *peerServer) Status(context.Context, *nodepb.StatusRequest) (*nodepb.StatusReply, error) {
	return q.node.selfStatus(), nil
}

// selfStatus returns this node's live figures.
func (n *Node) selfStatus() *nodepb.StatusReply {
	reply := &nodepb.StatusReply{
		MemoryBudgetBytes: n.memory(), StateIndex: uint64(n.cluster.View().Index()), BuildVersion: n.cfg.Build,
		ReplicaWarnings: n.replicaWarnings(), SandboxWarnings: n.sandboxWarnings(), BlobStore: n.blobStoreStatus(),
	}
	byVersion := map[executor.Key]*nodepb.InstanceStatus{}
	of := func(key executor.Key) *nodepb.InstanceStatus {
		s := byVersion[key]
		if s == nil {
			load := n.exec.Load(key)
			s = &nodepb.InstanceStatus{
				App: key.App, Function: key.Function, Version: key.Version, Instances: int64(load.Instances),
				Starting: int64(load.Starting), InFlight: int64(load.InFlight), Queued: int64(load.Queued),
			}
			byVersion[key] = s
			reply.Functions = append(reply.Functions, s)
			reply.Instances += s.GetInstances()
			reply.InFlight += s.GetInFlight()
			reply.Queued += s.GetQueued()
		}
		return s
	}
	for _, in := range n.exec.Instances() {
		of(in.Key)
		reply.MemoryUsedBytes += in.MemoryLimit
	}
	for _, f := range n.exec.Failing() {
		of(f.Key).Problem = fmt.Sprintf("exited %d times in a row: %s", f.Failures, f.Reason)
	}
	return reply
}
