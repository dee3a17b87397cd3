package executor

import (
	"errors"
	"fmt"
	"time"

	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/plugins"
)

// Secrets holds the values that an instance starts with.
type Secrets struct {
	// Env is the function's environment. The executor adds to it.
	Env map[string]string
	// Files holds the content of files, by the variable that gets the file's path.
	Files map[string][]byte
	// Revision is the Spec.Revision that the values belong to.
	Revision uint64
}

var (
	// ErrSecrets marks an error of Config.Unseal that every node would have. It counts as a failed start.
	ErrSecrets = errors.New("unusable secrets")
	// errSealed marks the other errors, after which a call can try another node.
	errSealed = fmt.Errorf("this node cannot open the function's secrets now: %w", plugins.ErrNotStarted)
)

// unseal sets in.secrets.
func (in *instance) unseal() (err error) {
	in.secrets = Secrets{Env: in.spec.Env, Revision: in.spec.Revision}
	if unseal := in.p.e.cfg.Unseal; unseal != nil {
		in.secrets, err = unseal(in.ctx, in.spec)
	}
	if err != nil && !errors.Is(err, ErrSecrets) {
		return fmt.Errorf("%w: %v", errSealed, err) //nolint:errorlint // Only errSealed may classify it.
	}
	return err
}

// stageSecrets puts the instance's secret files in memory until release, and adds their paths to
// its environment.
func (l *processLauncher) stageSecrets(in *instance) (mounts []sandbox.Mount, release func(), err error) {
	if len(in.secrets.Files) == 0 {
		return nil, func() {}, nil
	}
	mount, release, err := l.sandbox.StageSecrets(in.secrets.Files)
	for name := range in.secrets.Files {
		in.secrets.Env[name] = mount.Target + "/" + name
	}
	return []sandbox.Mount{mount}, release, err
}

// replaceStaleLocked replaces up to a quarter of the instances that are outdated. Each keeps
// serving until its replacement is ready, so a value that breaks the start causes no outage. If
// there is no room for another instance, the old one goes first.
func (p *pool) replaceStaleLocked(now time.Time) {
	sealed := p.denied.sealed && p.denied.recent(now)
	if p.unwanted || p.failing.active(now) || sealed {
		return
	}
	spec := p.spec.Load()
	stale := 0
	for in := range p.instances.all {
		if p.staleLocked(in) {
			stale++
		}
	}
	for range (stale+3)/4 - p.instances.starting {
		if !p.denied.recent(now) && p.mayStartLocked(spec, now) {
			p.startLocked(spec, now)
		} else if p.instances.starting == 0 {
			p.dropStaleLocked()
		}
	}
}

func (p *pool) staleLocked(in *instance) bool {
	return in.state == StateReady && in.outdated() != ""
}

// outdated says how a new instance would differ from this one, or returns "".
func (in *instance) outdated() string {
	switch spec := in.p.spec.Load(); {
	case in.secrets.Revision < spec.Revision:
		return "its secrets have changed"
	case in.spec.Base.Digest != spec.Base.Digest:
		return "its runtime has been patched"
	}
	return ""
}

// dropStaleLocked takes the least busy stale instance out of service. It stops after its last call.
func (p *pool) dropStaleLocked() {
	var least *instance
	for in := range p.instances.all {
		if p.staleLocked(in) && (least == nil || in.busy < least.busy) {
			least = in
		}
	}
	if least != nil { // a job gets its whole timeout
		least.stopLocked(stop{afterCalls, least.outdated(), max(maxDrain, least.spec.Timeout+least.spec.Extension)})
	}
}
