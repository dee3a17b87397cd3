package executor

import (
	"context"
	"iter"
	"path/filepath"
	"time"

	"github.com/covey-dev/covey/executor/logs"
	"github.com/covey-dev/covey/executor/scale"
)

func openLogs(cfg Config) (*logs.Store, error) {
	return logs.Open(logs.Config{
		Dir: filepath.Join(cfg.DataDir, "logs"), Bytes: cfg.LogBytes, Clock: cfg.Clock, Logger: cfg.Logger, OnLine: cfg.OnLog,
		NewFilter: cfg.NewLogFilter,
		Created: func(s logs.Source) int64 {
			return cfg.Created(Key{App: s.App, Function: s.Function, Version: s.Version})
		},
	})
}

func (k Key) logSource() logs.Source {
	return logs.Source{App: k.App, Function: k.Function, Version: k.Version}
}

// Logs returns a function's log lines on this node, oldest first. It includes output
// printed up to this call, from both live and past instances. With Follow, the sequence
// stops without an error when ctx is done.
func (e *Executor) Logs(ctx context.Context, q logs.Query) iter.Seq2[logs.Line, error] {
	return func(yield func(logs.Line, error) bool) {
		for _, p := range *e.pools.Load() {
			if p.key.App == q.App && p.key.Function == q.Function {
				p.flushLogs()
			}
		}
		e.logs.Read(ctx, q)(yield)
	}
}

// LogBeginning is [logs.Store.Beginning].
func (e *Executor) LogBeginning(app, function string) time.Time {
	return e.logs.Beginning(app, function)
}

// flushLogs logs the pending output of the pool's instances.
func (p *pool) flushLogs() {
	p.mu.Lock()
	started := make([]*logs.Instance, 0, len(p.instances))
	for in := range p.instances {
		if in.State() != scale.StateStarting { // a starting instance's pipes may not exist yet
			started = append(started, in.log)
		}
	}
	p.mu.Unlock()
	for _, l := range started {
		l.Sync()
	}
}
