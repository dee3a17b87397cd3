package executor

import (
	"fmt"
	"path/filepath"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor/logs"
	"github.com/covey-dev/covey/executor/network"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/netpolicy"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/runtime/container"
)

// manyConnections is half of what PostgreSQL accepts by default.
const manyConnections = 50

// Guest describes an instance to Config.Attach and Config.Host.
type Guest struct {
	*Spec
	// Env is the function's environment, with its secrets.
	Env map[string]string
	// Policy returns the current network rules.
	Policy func() *netpolicy.Policy
	// Call returns the lineage of a request that does not name its call. The trace is
	// empty if calls overlap.
	Call func() logs.Lineage
	// Log writes a line to the function's log, within its rate limit.
	Log func(message string)
}

// Attachment connects an instance to a service of the node. All fields are optional.
type Attachment struct {
	// Env holds defaults for the function's environment.
	Env   map[string]string
	Local network.Local
	// Release is called after the instance has exited.
	Release func()
}

func (a Attachment) release() {
	if a.Release != nil {
		a.Release()
	}
}

func (in *instance) policy() *netpolicy.Policy { return &in.p.spec.Load().Network }

// networkOwner ties the instance's network to its log and to its version's current policy.
func (in *instance) networkOwner() network.Owner {
	owner := network.Owner{
		App: in.spec.App, Function: in.spec.Function,
		Policy: in.policy, Local: in.attached.Local, Log: in.log.Notice, Lookup: in.noteLookup,
	}
	if in.sibling != nil {
		owner.Sibling = in.sibling.Dial
	}
	return owner
}

// joinSiblings lets the other instances of a web app reach this one, and returns the variables that tell it how.
func (l *processLauncher) joinSiblings(in *instance, p *sandbox.Process) []frame.Attribute {
	if l.siblings == nil || !in.spec.traits().WebServer {
		return nil
	}
	var address, listen string
	if p.Network() == nil {
		if address = l.siblings.SharedAddress(); address == "" {
			return nil
		}
		listen = address
	} else {
		var config *clusterpb.VersionConfig
		if in.spec.Source != nil {
			config = in.spec.Source.Config
		}
		key := state.FunctionKey{App: state.AppName(in.spec.App), Name: state.FunctionName(in.spec.Function)}
		in.sibling = l.siblings.Join(in.id, key, config, &plugins.PeerDialer{Socket: filepath.Join(p.Dir(), container.PeerSocket)})
		address = in.sibling.Address()
		listen = in.sibling.Listen()
	}
	return []frame.Attribute{{Name: container.PeerAddressVariable, Value: address}, {Name: container.PeerListenVariable, Value: listen}}
}

// recheckNetwork closes the connections that the version's policy no longer allows.
func (p *pool) recheckNetwork() {
	var links []*network.Link
	p.mu.Lock()
	for in := range p.instances {
		if in.State() != scale.StateStarting && in.link != nil {
			links = append(links, in.link)
		}
	}
	p.mu.Unlock()
	for _, link := range links {
		link.Recheck()
	}
}

// UpdateNetwork applies new network rules to the versions that Reconcile no longer lists. Their instances may
// be finishing a job for a day. rules must not block.
func (e *Executor) UpdateNetwork(rules func(*Spec) netpolicy.Policy) {
	for _, p := range *e.pools.Load() {
		p.mu.Lock()
		unwanted := p.unwanted
		p.mu.Unlock()
		if !unwanted {
			continue
		}
		old := p.spec.Load()
		next := *old
		next.Network = rules(old)
		p.spec.CompareAndSwap(old, &next) // otherwise a call has brought its own
		p.recheckNetwork()
	}
}

// NoteConnections records for Warnings when a function without a concurrency limit has many
// connections to one server. Web servers are made for that.
func (e *Executor) NoteConnections(app, function string, to netpolicy.Destination, open int) {
	if web := to.Port == 80 || to.Port == 443; web || open < manyConnections {
		return
	}
	e.warnings.note("server "+app+"/"+function, errdefs.WithRemedy(
		fmt.Errorf("function %s/%s had %d connections open to %v", app, function, open, to),
		"if that server accepts only so many, as a database does, set maxConcurrency in covey.yaml"))
}
