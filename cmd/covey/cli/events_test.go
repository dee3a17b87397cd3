package cli

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rogpeppe/go-internal/testscript"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/bucket/buckettest"
	"github.com/covey-dev/covey/events/eventstest"
	"github.com/covey-dev/covey/events/publish"
	tables "github.com/covey-dev/covey/events/table"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/feature"
	"github.com/covey-dev/covey/node/api"
	"github.com/covey-dev/covey/node/api/aws/s3"
	"github.com/covey-dev/covey/node/api/invocation"
	"github.com/covey-dev/covey/node/api/management"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/auth/sigv4"
	"github.com/covey-dev/covey/node/client/wire"
	deployment "github.com/covey-dev/covey/node/deploy"
)

// control is the real state machine without Raft.
type control struct {
	management.Code
	store *state.Store
	mu    sync.Mutex
	index state.Index // guarded by mu
}

func (c *control) View() *state.View                               { return c.store.View() }
func (c *control) Consistent(context.Context) (*state.View, error) { return c.store.View(), nil }

func (c *control) Propose(_ context.Context, cmd *clusterpb.Command) (*clusterpb.Result, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if refused := c.store.View().Admit(cmd, nil); refused != nil {
		return refused, nil
	}
	c.index++
	cmd.TimeUnixMs = time.Now().UnixMilli()
	data, err := state.Encode(cmd)
	if err != nil {
		return nil, err
	}
	return c.store.Apply(c.index, data)
}

// Put discards the code, since no function runs in these tests.
func (c *control) PutCode(_ context.Context, _, _ string, r io.Reader) (string, int64, error) {
	sum := sha256.New()
	n, err := io.Copy(sum, r)
	return "sha256:" + hex.EncodeToString(sum.Sum(nil)), n, err
}

func (c *control) Missing(context.Context, []string) []string { return nil }

// unused stubs the dependencies that these scripts never call.
type unused struct {
	invocation.Invoker
	api.AccessKeys
	invocation.Async
	management.Members
}

type noInstances struct{ management.Instances }

func (noInstances) SpareDisk(context.Context) *uint64 { return nil }

func (noInstances) PrepareSharedLayer(context.Context, string) error { return nil }

func (noInstances) Warm(context.Context, *state.View, deployment.Move) {}

func (noInstances) Databases(context.Context, []deployment.Outgoing) map[string]string {
	return nil
}

func (noInstances) CheckStart(context.Context, *state.View, *state.Version, []*state.Member) (deployment.Checked, error) {
	return deployment.Checked{}, nil
}

// eventCluster gives a script a real API, state machine and single-node broker.
// Functions do not run.
func eventCluster(env *testscript.Env) error {
	address, token, stop, err := startEvents(filepath.Join(env.WorkDir, ".events"))
	if err != nil {
		return err
	}
	env.Defer(func() {
		if err := stop(); err != nil {
			panic(err)
		}
	})
	env.Setenv("COVEY_ADDR", address)
	env.Setenv("COVEY_TOKEN", token)
	return nil
}

// startEvents starts that cluster and deploys placeholder functions.
func startEvents(dir string, functions ...string) (address, token string, stop func() error, err error) {
	c := &control{store: state.New()}
	token = auth.NewSecret()
	hash := auth.HashOf(token)
	commands := []*clusterpb.Command{
		{Op: &clusterpb.Command_BootstrapCluster{BootstrapCluster: &clusterpb.BootstrapCluster{ClusterId: "c"}}},
		{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: &clusterpb.Member{
			Id: "n1", Name: "one", ApiAddress: "127.0.0.1:1", PeerAddress: "127.0.0.1:2", GossipAddress: "127.0.0.1:3",
			Os: "linux", Arch: "amd64", Cpus: 2, MemoryBytes: 1 << 30, Runtimes: []string{"python"}, Features: feature.Known(),
		}}}},
		{Op: &clusterpb.Command_PutToken{PutToken: &clusterpb.PutToken{Token: &clusterpb.Token{
			Id: "admin", Hash: hash[:], Kind: clusterpb.TokenKind_TOKEN_KIND_API, Scopes: []clusterpb.Scope{clusterpb.Scope_SCOPE_ADMIN},
		}}}},
	}
	for _, name := range functions {
		commands = append(commands, &clusterpb.Command{Op: &clusterpb.Command_Deploy{Deploy: &clusterpb.Deploy{
			App: "default", Name: name, Config: state.WithDefaults(&clusterpb.VersionConfig{
				Runtime: "python", Artifacts: []*clusterpb.Artifact{{Digest: hex.EncodeToString(hash[:])}},
			}),
		}}})
	}
	for _, cmd := range commands {
		result, err := c.Propose(context.Background(), cmd)
		if err == nil {
			err = state.Refused(result)
		}
		if err != nil {
			return "", "", nil, err
		}
	}
	policy := func(string) events.Policy { return events.Policy{Retention: time.Hour} }
	backend, stopBroker, err := eventstest.Start(dir, policy, clock.System{})
	if err != nil {
		return "", "", nil, err
	}
	cfg := api.DefaultConfig()
	cfg.Control, cfg.Code, cfg.Invoker, cfg.Instances, cfg.AccessKeys = c, c, unused{}, noInstances{}, unused{}
	cfg.Storage, cfg.Scanner = noStorage{}, noPackages{}
	cfg.Async, cfg.Inspector, cfg.Members = unused{}, struct{ api.Inspector }{}, unused{}
	cfg.Events, cfg.Publisher = backend, publish.New(backend, nil, c, clock.System{})
	cfg.Tables = tables.New(backend)
	cfg.Typed = typed.New(backend, c, time.Now)
	cfg.Backfills = func(context.Context) []wire.Backfill { return nil }
	requests := &auth.Verifier{Credentials: func() auth.Credentials { return c.View() }, Clock: clock.System{}}
	objects, err := s3.New(s3.Config{
		Objects: bucket.New(backend, buckettest.NewBlobs(), clock.System{}), Buckets: s3.Sources{Control: c}, Verifier: requests, IdleTimeout: time.Minute,
	})
	if err != nil {
		return "", "", nil, err
	}
	cfg.Services = map[string]http.Handler{sigv4.ServiceS3: objects}
	cfg.Registry = prometheus.NewRegistry()
	s, err := api.New(cfg)
	if err != nil {
		return "", "", nil, err
	}
	server := httptest.NewServer(s)
	ctx, cancel := context.WithCancel(context.Background())
	var backfills sync.WaitGroup
	backfills.Go(func() { typed.NewBackfiller(cfg.Typed, zerolog.Nop()).Run(ctx) })
	return server.URL, token, func() error {
		server.Close()
		cancel()
		backfills.Wait()
		return stopBroker()
	}, nil
}

// wantsEvents reports whether a script's name marks it as an events test.
func wantsEvents(env *testscript.Env) bool {
	return strings.HasPrefix(filepath.Base(env.WorkDir), "script-events")
}

// noPackages is the scanner for code without packages.
type noPackages struct{ management.Scanner }

func (noPackages) Record(context.Context, []*clusterpb.Artifact) (string, func()) {
	return "", func() {}
}

func (noPackages) Scan(context.Context, *state.View, state.VersionKey, *clusterpb.VersionConfig) *wire.Scan {
	return new(wire.Scan)
}

// noStorage reports a fixed usage and enforces nothing.
type noStorage struct{}

func (noStorage) Usage(context.Context, string) (*wire.Storage, error) {
	return &wire.Storage{UsedBytes: 100, QuotaBytes: 1 << 10}, nil
}

func (noStorage) Deploy(_ context.Context, _ auth.Principal, _ string, _ []*clusterpb.Artifact, propose func() error) error {
	return propose()
}

func (noStorage) Drop(context.Context, string, func(string) bool) error { return nil }
