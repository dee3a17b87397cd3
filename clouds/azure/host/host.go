// Package host runs Azure function apps. It matches routes, checks keys, and connects bindings to
// Covey's sources. A worker in Node.js or Python runs the functions, and Microsoft's library converts their values.
//
// It does not serve the API of any of Azure's services. See docs/internals/platforms.md.
package host

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/runtime/command"
	"github.com/covey-dev/covey/plugins/runtime/container"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

// LibraryDir is the folder of a package with the libraries that Azure provides to an app that lacks them.
const LibraryDir = ".azure-worker"

// maxBody bounds a request, a blob or the result of an input that the host holds in memory.
const maxBody = 100 << 20

// host implements [command.Front].
type host struct {
	// instance carries host calls until the instance exits.
	instance context.Context
	setup    *runtimesdk.Setup
	settings settings
	log      *slog.Logger
	listener net.Listener
	worker   *worker

	// The rest is set by Ready, and then does not change.
	app    *App
	routes []*Function // in the order of precedence
	keys   keys
	// partitions holds the partition key of each table of documents that has one, as the setting key spells it.
	partitions map[string]string
	// streams reaches the library's own web server, or is nil if the app does not stream.
	streams *http.Transport
}

var _ command.Front = (*host)(nil)

// Main is the entry point of the runtime process. It does not return.
func Main() { command.Serve(&host{log: slog.New(covey.LogHandler())}) }

// Configure implements [command.Engine]. The function's handler names its language.
func (h *host) Configure(ctx context.Context, setup *runtimesdk.Setup, _ container.Server) (err error) {
	h.instance = ctx
	h.setup = setup
	if h.keys, err = parseKeys(setup.Env.Get(KeysVariable), setup.Env.Get(MasterKeyVariable)); err != nil {
		return covey.Errorf("BadKeys", "%v", err)
	}
	setup.Env = slices.DeleteFunc(setup.Env, func(a frame.Attribute) bool { return a.Name == KeysVariable || a.Name == MasterKeyVariable })
	if h.settings, err = readSettings(setup.Code, setup.Env); err != nil {
		return covey.Errorf("BadPackage", "%v", err)
	}
	_ = json.Unmarshal([]byte(setup.Env.Get(PartitionsVariable)), &h.partitions) // most apps have none
	if h.listener, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		return err
	}
	h.worker, err = prepareWorker(setup)
	return err
}

// Address implements [command.Front].
func (h *host) Address() netip.AddrPort { return h.listener.Addr().(*net.TCPAddr).AddrPort() }

// Ready implements [command.Engine]. It waits until the worker has loaded the app.
func (h *host) Ready(context.Context, netip.AddrPort) (runtimesdk.Handler, error) {
	folders, err := readFunctionFiles(h.setup.Code)
	if err != nil {
		return nil, covey.Errorf("BadPackage", "%v", err)
	}
	index, err := h.worker.load(loadRequest{Directory: h.setup.Code, Functions: folders, LogLevel: h.settings.logLevel()})
	if err != nil {
		return nil, err
	}
	h.app = describe(h.setup.Function, index.Functions, h.settings)
	h.routes = routesOf(h.app)
	h.streams = streamsTo(index.StreamPort)
	server := &http.Server{Handler: h, ReadHeaderTimeout: time.Minute, DisableGeneralOptionsHandler: true}
	go func() { _ = server.Serve(h.listener) }() // until the process exits
	return h.handle, nil
}

// handle runs a call that is no route's request. Only the name of its trigger, which no sender
// can set, selects a function that is not for HTTP.
func (h *host) handle(ctx context.Context, payload []byte, _ io.Writer) ([]byte, error) {
	call := covey.FromContext(ctx)
	trigger := call.Attributes[asserted.Trigger]
	switch {
	case call.Attributes[asserted.Inspect] != "":
		return json.Marshal(h.app)
	case trigger == "", call.Attributes[asserted.Method] != "":
		return h.serveCall(ctx, payload)
	}
	i := slices.IndexFunc(h.app.Functions, func(f *Function) bool { return f.TriggerName == trigger })
	if i < 0 {
		return nil, covey.Errorf("NoFunction", "no function of the app has the trigger %s; `covey deploy --dry-run` shows the names of their triggers", trigger)
	} else if call.Attributes[asserted.Records] == "" {
		return nil, covey.Errorf("BadFormat", "the host cannot read the events of the trigger %s; remove its settings format and envelope", trigger)
	}
	return h.serveEvents(ctx, h.app.Functions[i], payload)
}
