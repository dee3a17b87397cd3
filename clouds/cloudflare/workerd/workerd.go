// Package workerd runs Cloudflare Workers on Cloudflare's own engine. It writes the engine's configuration, starts
// it as the instance's web server, and turns Covey's events into those of Workers.
//
// It stores nothing itself. The engine contains KV, R2, D1 and Durable Objects, and the instances of a function form one
// of its clusters, whose state is in a Covey bucket. See docs/internals/platforms.md.
package workerd

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/runtime/command"
	"github.com/covey-dev/covey/plugins/runtime/container"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

// Places in the bucket. Changing one loses the data of all functions.
const (
	enginePrefix = "workerd"
	keyObject    = "covey/cluster-key"
)

// stopMargin is the part of the stop timeout that the engine does not get, so that it exits before it is killed.
const stopMargin = 2 * time.Second

// maxEngineStop is the longest stop that the engine accepts.
const maxEngineStop = time.Hour

// handoffTime is the part of the stop timeout that waitUntil cannot take.
const handoffTime = 20 * time.Second

// waitUntilTime is how long Cloudflare lets such work go on.
const waitUntilTime = 30 * time.Second

// ownerDelay is the most that an instance with objects gives such work, because a deploy waits for those to move.
// Without it, even a quick write is lost: an engine that has begun to hand over reaches no data.
const ownerDelay = 5 * time.Second

// host implements [command.Engine].
type host struct {
	bundle Bundle
	// code is the package's folder, and dir a new one for the configuration, the sockets and the copies of databases.
	code, dir string
	// variables are the function's own.
	variables map[string]string
	// version is the value of a version_metadata binding.
	version string
	cache   *cache
	// events reaches events.js, and web the first Worker.
	events, web *http.Client
	// deadline is the end of the instance's start.
	deadline time.Time
	// stopDelay is how long a stopping engine goes on for the work of waitUntil.
	stopDelay time.Duration
}

// Main is the entry point of the runtime process. It does not return.
func Main() { command.Serve(new(host)) }

// Configure implements [command.Engine].
func (h *host) Configure(ctx context.Context, setup *runtimesdk.Setup, web container.Server) error {
	h.deadline = time.Now().Add(web.StartTimeout)
	h.code = setup.Code
	text, err := os.ReadFile(filepath.Join(h.code, BundleFile))
	if err == nil {
		err = json.Unmarshal(text, &h.bundle)
	}
	if err != nil || len(h.bundle.Workers) == 0 {
		return covey.Errorf("BadPackage", "the package has no valid %s (%v); deploy the folder of a Wrangler project", BundleFile, err)
	}
	if h.dir, err = os.MkdirTemp("", "workerd-"); err != nil {
		return err
	}
	if h.cache, err = newCache(filepath.Join(h.dir, cacheFolder), setup.Memory); err != nil {
		return err
	}
	go h.cache.run(ctx)
	h.version = describeVersion(setup, web)
	h.takeVariables(setup, web)
	if err := h.serveBindings(ctx); err != nil {
		return err
	}
	config, err := h.config()
	if err != nil {
		return err
	}
	file := filepath.Join(h.dir, "config.capnp")
	if err := errors.Join(os.WriteFile(file, []byte(config), 0o600), os.Mkdir(filepath.Join(h.dir, objectsFolder), 0o700)); err != nil {
		return err
	}
	// Only --verbose logs the stack of an exception.
	setup.Handler = fmt.Sprintf("workerd serve --experimental --verbose --import-path '%s' --socket-addr http=127.0.0.1:$PORT '%s'", h.code, file)
	if h.bundle.WaitsUntil && web.StopTimeout > handoffTime { // the engine neither waits for such work, nor tells whether it has any
		h.stopDelay = web.StopTimeout - handoffTime
		if h.bundle.HasObjects() {
			h.stopDelay = min(h.stopDelay, ownerDelay)
		}
		setup.Env = append(setup.Env, frame.Attribute{Name: "WORKERD_SHUTDOWN_DELAY_MS", Value: fmt.Sprint(h.stopDelay.Milliseconds())})
		web.StopTimeout -= h.stopDelay
	}
	if h.bundle.Bucket == "" {
		return nil
	}
	return h.joinCluster(ctx, setup, web)
}

// StopWarning says that the stop may cut off work that Cloudflare would finish. The engine does not tell whether it has any.
func (h *host) StopWarning() string {
	if !h.bundle.WaitsUntil || h.stopDelay >= waitUntilTime {
		return ""
	}
	remedy := fmt.Sprintf("for Cloudflare's %v, set stopTimeout: %v", waitUntilTime, waitUntilTime+handoffTime)
	if h.bundle.HasObjects() {
		remedy = "send longer work to a queue"
	}
	return fmt.Sprintf("[WARN] covey: the instance is stopping, and loses any work of waitUntil that takes more than %v from now; %s\n", h.stopDelay, remedy)
}

// describeVersion returns Cloudflare's metadata as JSON. Its IDs are UUIDs.
func describeVersion(setup *runtimesdk.Setup, web container.Server) string {
	sum := sha256.Sum256(encode([]any{setup.App, setup.Function, setup.Version, web.Nonce}))
	created := web.Created
	if created.IsZero() { // the deploy is under way
		created = time.Now()
	}
	return string(encode(map[string]string{
		"id":        fmt.Sprintf("%x-%x-4%.3s-8%.3s-%x", sum[:4], sum[4:6], hex.EncodeToString(sum[6:8]), hex.EncodeToString(sum[8:10]), sum[10:16]),
		"tag":       fmt.Sprint("v", setup.Version),
		"timestamp": created.UTC().Format("2006-01-02T15:04:05.000Z"),
	}))
}

// takeVariables removes the function's own variables from the engine's environment, where they could reconfigure it.
func (h *host) takeVariables(setup *runtimesdk.Setup, web container.Server) {
	h.variables = map[string]string{}
	for _, name := range web.Own {
		h.variables[name] = setup.Env.Get(name)
	}
	setup.Env = slices.DeleteFunc(setup.Env, func(a frame.Attribute) bool {
		_, provided := web.Provided[a.Name]
		return provided || slices.Contains(web.Own, a.Name)
	})
	for name, value := range web.Provided {
		setup.Env = append(setup.Env, frame.Attribute{Name: name, Value: value})
	}
}

func (h *host) joinCluster(ctx context.Context, setup *runtimesdk.Setup, web container.Server) error {
	listen, advertise := setup.Env.Get(container.PeerListenVariable), setup.Env.Get(container.PeerAddressVariable)
	if listen == "" {
		return covey.Errorf("NoPeers", "a Worker with storage needs instances that reach each other, and this node's have no network of their own; "+
			"see `covey node list --wide`")
	}
	key, err := clusterKey(ctx, covey.Bucket(h.bundle.Bucket))
	if err != nil {
		return covey.Errorf("NoStorage", "use the bucket %s, which holds the Worker's data: %v", h.bundle.Bucket, err)
	}
	setup.Handler += fmt.Sprintf(" --cluster-addr %s --cluster-advertise %s", listen, advertise)
	for name, value := range map[string]string{
		"WORKERD_CLUSTER_KEY":             key,
		"WORKERD_CLUSTER_BUCKET":          "s3://" + h.bundle.Bucket + "/" + enginePrefix,
		"WORKERD_CLUSTER_STOP_TIMEOUT_MS": fmt.Sprint(h.engineStopTime(setup.Timeout, web.StopTimeout).Milliseconds()),
	} {
		setup.Env = append(setup.Env, frame.Attribute{Name: name, Value: value})
	}
	return nil
}

// engineStopTime returns how long the engine may take to stop. One with objects is signalled while it still has calls, and
// cuts those off after nine tenths of this time. But it waits for half of it for a busy object, and a timer is enough to keep
// one busy. So only a Worker whose objects are all the engine's own can give its calls their whole timeout.
func (h *host) engineStopTime(timeout, stopTimeout time.Duration) time.Duration {
	idle := max(stopTimeout-stopMargin, stopTimeout/2)
	hasClasses := slices.ContainsFunc(h.bundle.Workers, func(w Worker) bool { return len(w.Classes) > 0 })
	if hasClasses || !h.bundle.HasObjects() {
		return idle
	}
	return min(max(idle, (timeout+stopMargin)*10/9), maxEngineStop)
}

// clusterKey returns the secret that all instances share, and creates it if this is the first.
func clusterKey(ctx context.Context, bucket covey.Store) (string, error) {
	item, err := bucket.Get(ctx, keyObject)
	if errors.Is(err, covey.ErrNotFound) {
		key := rand.Text() + rand.Text()
		if _, err := bucket.Put(ctx, keyObject, []byte(key), covey.IfRevision(0)); !errors.Is(err, covey.ErrConflict) {
			return key, err
		}
		item, err = bucket.Get(ctx, keyObject)
	}
	if err != nil {
		return "", err
	}
	return strings.TrimSpace(string(item.Value)), nil
}

// Ready implements [command.Engine].
func (h *host) Ready(ctx context.Context, address netip.AddrPort) (runtimesdk.Handler, error) {
	h.events = clientOf("unix", h.socket(eventsSocket))
	h.web = clientOf("tcp", address.String())
	if err := h.awaitLoaded(ctx); err != nil {
		return nil, err
	}
	return h.handle, h.migrate(ctx)
}

// awaitLoaded waits for an answer of events.js. The engine opens its ports before it loads the Workers, but
// answers only once all have loaded. If one throws, the engine exits. The node enforces the start timeout.
func (h *host) awaitLoaded(ctx context.Context) error {
	for retries := backoff.New(time.Millisecond, 100*time.Millisecond); ; {
		err := h.post(ctx, "", "/ready", nil, new(bool))
		if err == nil || !retries.Wait(ctx) { // the socket may not be open yet
			return err
		}
	}
}

func (h *host) socket(name string) string { return filepath.Join(h.dir, name+".sock") }

// clientOf returns a client that sends every request to one address. The engine closes a connection after five idle seconds.
func clientOf(network, address string) *http.Client {
	return &http.Client{
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			DisableCompression: true, MaxIdleConnsPerHost: 64, IdleConnTimeout: time.Second,
			DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, network, address)
			},
		},
	}
}
