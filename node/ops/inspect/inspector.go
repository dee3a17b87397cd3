// Package inspect tells operators what a cluster is doing: its status and problems, the doctor's
// checks, live traffic, history, logs and usage. Any node collects them from all the others.
// None of them needs a quorum, and each result names the nodes that did not respond.
package inspect

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sync/singleflight"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/blob/clusterstore"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/broker"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/durable"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/executor/runtimes"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/invoke"
	"github.com/covey-dev/covey/node/ops/certs"
	"github.com/covey-dev/covey/node/ops/quota"
	"github.com/covey-dev/covey/node/ops/telemetry/access"
	"github.com/covey-dev/covey/node/ops/telemetry/history"
	"github.com/covey-dev/covey/node/ops/telemetry/usage"
	"github.com/covey-dev/covey/node/passon"
	"github.com/covey-dev/covey/scheduler"
	"github.com/covey-dev/covey/scheduler/assign"
)

// Config has the parts of a node that an [Inspector] reads. All fields are required.
type Config struct {
	Name, Build, DataDir string
	// DiskWatermark is the free space below which the node refuses writes, in bytes.
	DiskWatermark int64
	// BlobCache is the size of the S3 store's cache, in bytes.
	BlobCache int64
	Network   clusterpb.NetworkMode
	// ACME is set if the node orders certificates.
	ACME bool
	// Labels and NeverVote are those of the node's own configuration.
	Labels    map[string]string
	NeverVote bool

	Cluster        *cluster.Cluster
	Events         *broker.Broker
	Triggers       *trigger.Bindings
	Planner        *assign.Loop
	Durable        *durable.Engine
	Backfills      *typed.Backfiller
	Quotas         *quota.Quotas
	Blobs          *clusterstore.Store
	Connections    *connector.Manager
	PassOnProblems func(ctx context.Context, app string) []passon.Problem
	Certificates   *certs.Store
	Sandbox        *sandbox.Sandbox
	Runtimes       runtimes.Detected
	Executor       *executor.Executor
	Traffic        *invoke.Traffic
	Records        *invoke.Records
	History        *history.History
	Journal        *usage.Journal
	Access         *access.Log
	Logger         zerolog.Logger
}

// Inspector collects reports from all nodes. Its methods block until each node has responded or
// timed out. It is safe for concurrent use.
type Inspector struct {
	cfg     Config
	cluster *cluster.Cluster
	started time.Time // by the cluster's clock
	booted  time.Time // has a monotonic reading

	status   *query.Query[string, nodeStatus]
	ports    *query.Query[struct{}, checks]
	profile  *query.Query[profileRequest, []byte]
	traffic  *query.Query[trafficRequest, traffic]
	usage    *query.Query[string, []usage.Row]
	history  *query.Query[wire.HistoryQuery, history.Part]
	record   *query.Query[recordRequest, *wire.Record]
	requests *query.Query[wire.RequestQuery, []wire.Request]
	access   *query.Query[state.FunctionKey, access.Record]
	outliers *query.Query[struct{}, []scheduler.Outlier]
	logs     *query.Stream[peerLogQuery, wire.LogLine]

	backfills *query.Query[struct{}, []wire.Backfill]
	attempts  *query.Query[recordRequest, []wire.FailedAttempt]
	depths    *query.Query[string, []wire.Depth]

	sampled   depthSamples
	diagnosis singleflight.Group
	measured  atomic.Pointer[measurement] // nil unless this node leads
}

// New returns an inspector that also answers other nodes. Call it before the cluster runs.
func New(cfg Config) *Inspector {
	c := cfg.Cluster
	in := &Inspector{cfg: cfg, cluster: c, started: c.Clock().Now(), booted: time.Now()}
	in.status = query.New(c, "Status", query.Member, query.Timeout, in.answerStatus)
	in.ports = query.New(c, "Diagnose", query.Member, 3*query.Timeout, in.checkPorts)
	in.profile = query.New(c, "Profile", query.Voter, profileTimeout, ownProfile)
	in.traffic = query.New(c, "Traffic", query.Member, query.Timeout, always(in.ownTraffic))
	in.usage = query.New(c, "Usage", query.Member, query.Timeout, always(cfg.Journal.Rows))
	in.history = query.New(c, "History", query.Member, query.Timeout, always(cfg.History.Query))
	in.record = query.New(c, "Explain", query.Member, query.Timeout, always(in.ownRecord))
	in.requests = query.New(c, "Requests", query.Member, query.Timeout, always(in.ownRequests))
	in.access = query.New(c, "Access", query.Member, query.Timeout, always(cfg.Access.Of))
	in.outliers = query.New(c, "Outliers", query.Member, query.Timeout, in.ownOutliers)
	in.backfills = query.New(c, "Backfills", query.Member, query.Timeout, always(in.ownBackfills))
	in.attempts = query.New(c, "Attempts", query.Member, query.Timeout, always(in.ownAttempts))
	in.depths = query.New(c, "Depths", query.Member, query.Timeout, always(in.sampled.of))
	in.logs = query.NewStream(c, "Logs", query.Member, in.ownLogs)
	return in
}

// always adapts an answer that neither blocks nor fails.
func always[Req, Reply any](answer func(Req) Reply) func(context.Context, Req) (Reply, error) {
	return func(_ context.Context, req Req) (Reply, error) { return answer(req), nil }
}

// Access returns what a function has used on each node that responds.
func (in *Inspector) Access(ctx context.Context, f state.FunctionKey) map[state.NodeID]access.Record {
	records := map[state.NodeID]access.Record{}
	for _, r := range in.access.All(ctx, f) {
		if r.Err == nil {
			records[r.Member.ID] = r.Reply
		}
	}
	return records
}
