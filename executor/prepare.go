package executor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/executor/image"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/plugins"
)

// This file has what comes before a start's clock. See executor/DESIGN.md.

const (
	// LongestPreparation bounds fetching, unpacking and compiling a version. A fetch or a compiler that
	// stands still ends much sooner.
	LongestPreparation = 45 * time.Minute
	// slowPreparation is how long calls wait for a preparation before they look for another node. It is
	// also how long a description of its progress stays valid.
	slowPreparation = 2 * time.Second
)

// errUnprepared is wrapped by the error of a preparation.
var errUnprepared = errors.New("cannot prepare the code")

// Preparation describes a version whose code the node has been preparing for some seconds.
type Preparation struct {
	Key Key
	// Progress names the step, as in "compiling (1200 files, 31 MiB)".
	Progress string
}

// preparation is one caller's wait for a version's code.
type preparation struct {
	key      Key
	progress image.Progress

	mu          sync.Mutex // lets one caller at a time read the disk
	description string
	describedAt time.Time
}

func (w *preparation) describe() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.describedAt) < slowPreparation {
		return w.description
	}
	step, bytes, files := w.progress.Measure()
	w.description = string(step)
	if files > 0 {
		w.description += fmt.Sprintf(" (%d files, %s so far)", files, setting.Rounded(bytes))
	}
	w.describedAt = time.Now()
	return w.description
}

// Preparations lists the versions that starts have been waiting for, sorted by key.
func (e *Executor) Preparations() (out []Preparation) {
	for key := range e.preparations.Range {
		w := key.(*preparation)
		if !slices.ContainsFunc(out, func(p Preparation) bool { return p.Key == w.key }) {
			out = append(out, Preparation{Key: w.key, Progress: w.describe()})
		}
	}
	slices.SortFunc(out, func(a, b Preparation) int { return byKey(a.Key, b.Key) })
	return out
}

// hold prepares a version's code, and keeps it on the node until release. If that takes long, it calls
// slow, which has returned before hold does.
func (e *Executor) hold(ctx context.Context, spec *Spec, slow func()) (release func(), _ error) {
	w := &preparation{key: spec.Key}
	announced := make(chan struct{})
	timer := time.AfterFunc(slowPreparation, func() {
		defer close(announced)
		e.preparations.Store(w, nil)
		slow()
	})
	limited, cancel := context.WithTimeout(image.WithProgress(ctx, &w.progress), LongestPreparation)
	defer cancel()
	release, err := e.launch.hold(limited, spec)
	if !timer.Stop() {
		<-announced
		e.preparations.Delete(w)
	}
	if err == nil {
		return release, nil
	}
	if limited.Err() != nil && ctx.Err() == nil {
		return nil, fmt.Errorf("%w: still %s after %v", errUnprepared, w.describe(), LongestPreparation)
	}
	return nil, fmt.Errorf("%w: %w", errUnprepared, err)
}

// prepareAndStart starts the instance once the node has its code.
func (in *instance) prepareAndStart() error {
	p := in.p
	began := time.Now()
	slow := false
	release, err := p.e.hold(in.ctx, in.spec, func() {
		slow = true
		p.beginSlowPreparation()
	})
	in.preparedIn = time.Since(began)
	if slow {
		p.mu.Lock()
		p.preparing--
		p.mu.Unlock()
	}
	if err != nil {
		if shortage := p.e.lacks(err); shortage != nil {
			return shortage
		}
		if in.ctx.Err() == nil && !p.spec.Load().Provisional {
			p.e.warnings.note("prepare "+p.key.String(), errdefs.WithRemedy(
				fmt.Errorf("function %s: %w", p.key, err), "its calls go to other nodes, and a later call tries again here"))
		}
		return err
	}
	defer release()
	p.e.warnings.forget("prepare " + p.key.String())
	defer in.journalStart()()
	return in.start()
}

// beginSlowPreparation sends the waiting calls to other nodes. The start goes on without them.
func (p *pool) beginSlowPreparation() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.preparing++
	if p.unpreparedLocked() {
		p.core.RefuseImpatient(p.errPreparing())
		p.carryOutLocked(time.Now())
	}
}

// unpreparedLocked reports whether the pool refuses calls, because they would wait long for its code.
func (p *pool) unpreparedLocked() bool {
	return p.preparing > 0 && p.checks == 0 && p.core.Counts().Ready == 0
}

// offeredLoad is load for placement, to which a pool that refuses calls is full, and no nearer to an instance than any other.
func (p *pool) offeredLoad() capacity.Load {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.core.Load(time.Now())
	if p.unpreparedLocked() {
		l.Starting = 0
		l.Full = true
	}
	return l
}

func (p *pool) errPreparing() error {
	return plugins.WithMessage(ErrPreparing, fmt.Sprintf(
		"its nodes are still fetching, unpacking or compiling its code; see `covey describe %s/%s`", p.key.App, p.key.Function))
}
