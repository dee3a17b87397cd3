package executor

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/executor/scale"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/redact"
	"github.com/covey-dev/covey/plugins"
)

// Secrets holds the values that an instance starts with.
type Secrets struct {
	// Env is the function's environment. The executor adds to it.
	Env map[string]string
	// Files holds the content of files, by the variable that gets the file's path.
	Files map[string][]byte
	// Masker hides the values of secrets in the instance's errors and logs. It may be nil.
	Masker *redact.Masker
	// Revision is the Spec.Revision that the values belong to.
	Revision uint64
}

var (
	// ErrSecrets marks an error of Config.Unseal that every node would have. It counts as a failed start.
	ErrSecrets = errors.New("unusable secrets")
	// errSealed marks the other errors, after which a call can try another node.
	errSealed = fmt.Errorf("this node cannot open the function's secrets now: %w", plugins.ErrNotStarted)
)

// slowRenewal is how long old secrets may be in use before the status says so.
const slowRenewal = time.Minute

// Holder is a version whose new calls can still get old secrets on this node.
type Holder struct {
	Key Key
	// Failure is empty, or says why an instance with the new secrets has failed to start.
	Failure string
	// Untried means that the old secrets are out of use, but only because the node had no room to try the new
	// ones first.
	Untried bool
}

// RenewSecrets replaces those instances of the selected versions whose secrets are older than revision. It does
// not block, so repeat it until all holders are Untried. Config.Unseal must already return that revision.
func (e *Executor) RenewSecrets(selects func(*Spec) bool, revision uint64) []Holder {
	return e.holders(selects, revision, func(p *pool) {
		if revision > p.revision() {
			p.failing.succeed() // the change may fix the start
		}
		if revision > p.renewed.Load() {
			p.renewed.Store(revision)
			p.renewedAt = time.Now()
		}
		if p.unwanted { // nothing replaces its instances, but a call could still reach a busy one
			p.revokeLocked(revision)
		}
	})
}

// RevokeSecrets is RenewSecrets for a deleted secret, without which no replacement could start.
func (e *Executor) RevokeSecrets(selects func(*Spec) bool, revision uint64) []Holder {
	return e.holders(selects, revision, func(p *pool) { p.revokeLocked(revision) })
}

// holders calls act under the lock of each selected pool, and returns those that then have older secrets than revision.
func (e *Executor) holders(selects func(*Spec) bool, revision uint64, act func(*pool)) (all []Holder) {
	for _, p := range *e.pools.Load() {
		if !selects(p.spec.Load()) {
			continue
		}
		p.mu.Lock()
		act(p)
		if p.holdsLocked(revision) {
			all = append(all, Holder{Key: p.key, Failure: p.renewalFailureLocked(revision)})
		} else if p.untriedLocked() {
			all = append(all, Holder{Key: p.key, Untried: true})
		}
		p.mu.Unlock()
	}
	slices.SortFunc(all, func(a, b Holder) int { return byKey(a.Key, b.Key) })
	return all
}

func (p *pool) revokeLocked(revision uint64) {
	for in := range p.instances {
		if in.State() == scale.StateReady && in.secrets.Revision < revision {
			in.retireLocked(reasonSecrets)
		}
	}
}

// revision returns that of the secrets which the pool's instances must have.
func (p *pool) revision() uint64 { return max(p.spec.Load().Revision, p.renewed.Load()) }

// holdsLocked reports whether a new call could get secrets from before a revision.
func (p *pool) holdsLocked(revision uint64) bool {
	for in := range p.instances {
		serves := in.State() == scale.StateReady || in.State() == scale.StateDraining && in.ownsDataLocked()
		if serves && in.secrets.Revision < revision {
			return true
		}
		if in.State() == scale.StateStarting && in.spec.Revision < revision { // it may have opened its secrets already
			return true
		}
	}
	return false
}

// noteUntriedLocked records a warning if the version's last instance has made way for one that has yet to start with new secrets.
func (p *pool) noteUntriedLocked() {
	if p.core.Counts().Ready > 0 {
		return
	}
	problem := fmt.Errorf("%s has stopped before a secret's new value was tried, because the node had no room for a second instance", p.key)
	p.e.warnings.note(p.untriedSubject(), errdefs.WithRemedy(problem, "call the function to see that it starts"))
}

// untriedLocked reports whether that warning still holds, and otherwise ends it.
func (p *pool) untriedLocked() bool {
	if p.core.Counts().Ready > 0 {
		p.e.warnings.forget(p.untriedSubject())
	}
	return p.e.warnings.has(p.untriedSubject())
}

func (p *pool) untriedSubject() string { return "untried " + p.key.String() }

func (p *pool) renewalFailureLocked(revision uint64) string {
	if p.failing.failures == 0 || p.failing.revision < revision {
		return ""
	}
	return p.failing.reason
}

// secretWarnings names the versions that are stuck with old secrets. It omits why a start fails, which may quote one.
func (e *Executor) secretWarnings() (errs []error) {
	pools := *e.pools.Load()
	for _, key := range slices.SortedFunc(maps.Keys(pools), byKey) {
		p := pools[key]
		p.mu.Lock()
		fails := p.holdsLocked(p.revision()) && p.renewalFailureLocked(p.revision()) != ""
		slow := p.holdsLocked(p.renewed.Load()) && time.Since(p.renewedAt) > slowRenewal
		p.untriedLocked() // ends a warning that no longer holds
		p.mu.Unlock()
		show := fmt.Sprintf("see `covey function show %s/%s`", key.App, key.Function)
		if fails {
			problem := fmt.Errorf("%s still uses the old value of a secret, because new instances fail to start", key)
			errs = append(errs, errdefs.WithRemedy(problem, show+", and run `covey secret set` with a value that works"))
		} else if slow {
			problem := fmt.Errorf("%s still uses the old value of a secret, because its instances are slow to start or to stop", key)
			errs = append(errs, errdefs.WithRemedy(problem, show))
		}
	}
	return errs
}

// unseal sets in.secrets.
func (in *instance) unseal() (err error) {
	in.secrets = Secrets{Env: in.spec.Env, Revision: in.spec.Revision}
	if unseal := in.p.e.cfg.Unseal; unseal != nil {
		in.secrets, err = unseal(in.ctx, in.spec)
		in.log.Mask(in.secrets.Masker)
	}
	if err != nil && !errors.Is(err, ErrSecrets) {
		return fmt.Errorf("%w: %v", errSealed, err) //nolint:errorlint // Only errSealed may classify it.
	}
	return err
}

// maskSecrets hides the instance's secrets in the parts of an error that the function has written.
func (in *instance) maskSecrets(texts ...*string) {
	for _, text := range texts {
		*text = in.secrets.Masker.Text(*text)
	}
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
// serving until its replacement is ready, so a value that breaks the start causes no outage. As in
// a restart, one replacement may exceed the version's maximum. Only if the node has no room for
// another instance does the old one go first.
func (p *pool) replaceStaleLocked(now time.Time) {
	sealed := p.denied.sealed && p.denied.recent(now)
	if p.unwanted || p.failing.active(now) || sealed {
		return
	}
	spec := p.spec.Load()
	stale := 0
	for in := range p.instances {
		if p.staleLocked(in) {
			stale++
		}
	}
	for range (stale+3)/4 - p.core.Counts().Starting {
		first := p.core.Counts().Starting == 0 && p.closed == nil
		if !p.denied.recent(now) && (first || p.mayStartLocked(now)) {
			p.startLocked(spec, now)
		} else if p.core.Counts().Starting == 0 {
			secrets := p.holdsLocked(p.revision()) // and not only a patched runtime
			p.dropStaleLocked()
			if secrets {
				p.noteUntriedLocked()
			}
		}
	}
}

func (p *pool) staleLocked(in *instance) bool {
	return in.State() == scale.StateReady && in.outdated() != ""
}

// outdated says how a new instance would differ from this one, or returns "".
func (in *instance) outdated() string {
	switch spec := in.p.spec.Load(); {
	case in.secrets.Revision < in.p.revision():
		return reasonSecrets
	case in.spec.Base.Digest != spec.Base.Digest:
		return reasonPatched
	}
	return ""
}

// dropStaleLocked takes the least busy stale instance out of service. It stops after its last call.
func (p *pool) dropStaleLocked() {
	var least *instance
	for in := range p.instances {
		if p.staleLocked(in) && (least == nil || in.Busy() < least.Busy()) {
			least = in
		}
	}
	if least != nil {
		least.retireLocked(least.outdated())
	}
}

// retireLocked stops an instance after its last call. A job gets its whole timeout.
func (in *instance) retireLocked(reason string) {
	in.stopLocked(stop{afterCalls, reason, max(maxDrain, in.longestCall()-cancelGrace)})
}
