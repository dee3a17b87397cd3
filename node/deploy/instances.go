package deploy

import (
	"context"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/executor/runtimes"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/scheduler"
)

// Config wires [Instances]. All fields are required.
type Config struct {
	Cluster   *cluster.Cluster
	Executor  *executor.Executor
	Scheduler *scheduler.Scheduler
	// Lend is keys.Vault.Lend.
	Lend   func(state.NodeID, *state.Version) (end func())
	Logger zerolog.Logger
}

// Instances prepares versions ahead of their calls, on any node. It is safe for concurrent use.
type Instances struct {
	Config
	check    *query.Query[startRequest, string]
	inspect  *query.Query[startRequest, inspectReply]
	proposal *query.Query[uint64, []wire.ProposedSetting]
	advice   *query.Query[uint64, []string]
	database *query.Query[uint64, string]
	tasks    *query.Query[uint64, []byte]
	progress *query.Query[state.FunctionKey, progressReply]
	warm     *query.Query[startRequest, bool]
	need     *query.Query[needRequest, int]
	unpack   *query.Query[runtimes.Base, baseReply]
	restart  *query.Query[state.FunctionKey, wire.NodeRestart]
	spare    *query.Query[struct{}, uint64]
	retire   *query.Query[SecretChange, []executor.Holder]
	handOver *query.Query[Handover, []executor.Key]

	databases *query.Query[[]Outgoing, map[string]string]

	findings sync.Map // of this node's recent checks, by the version's nonce
}

// NewInstances returns Instances that also serve other nodes. Call it before the cluster runs.
func NewInstances(cfg Config) *Instances {
	s := &Instances{Config: cfg}
	s.check = query.New(cfg.Cluster, "CheckStart", query.Voter, time.Hour, s.checkHere) // CheckStart sets a shorter limit
	s.inspect = query.New(cfg.Cluster, "InspectCode", query.Voter, time.Hour, s.inspectHere)
	s.proposal = query.New(cfg.Cluster, "StartProposal", query.Voter, query.Timeout, s.proposalHere)
	s.advice = query.New(cfg.Cluster, "StartAdvice", query.Voter, query.Timeout, s.adviceHere)
	s.database = query.New(cfg.Cluster, "StartDatabase", query.Voter, query.Timeout, s.databaseHere)
	s.tasks = query.New(cfg.Cluster, "StartTasks", query.Voter, query.Timeout, s.tasksHere)
	s.databases = query.New(cfg.Cluster, "LostDatabases", query.Member, searchTimeout, s.databasesHere)
	s.progress = query.New(cfg.Cluster, "Preparations", query.Member, query.Timeout, s.progressHere)
	s.warm = query.New(cfg.Cluster, "Warm", query.Voter, askTimeout, s.warmHere)
	s.need = query.New(cfg.Cluster, "InstancesInUse", query.Voter, askTimeout, s.needHere)
	s.unpack = query.New(cfg.Cluster, "UnpackRuntime", query.Voter, unpackTimeout, s.unpackHere)
	s.restart = query.New(cfg.Cluster, "Restart", query.Voter, restartTimeout, s.restartHere)
	s.spare = query.New(cfg.Cluster, "SpareDisk", query.Voter, query.Timeout, s.spareHere)
	s.retire = query.New(cfg.Cluster, "RetireSecret", query.Voter, query.Timeout, s.retireHere)
	s.handOver = query.New(cfg.Cluster, "MoveObjects", query.Voter, query.Timeout, s.handOverHere)
	return s
}

// PrepareSharedLayer unpacks and compiles the cluster's shared layer on this node.
func (s *Instances) PrepareSharedLayer(ctx context.Context, digest string) error {
	return s.Executor.PrepareSharedLayer(ctx, digest)
}
