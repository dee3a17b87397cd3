package durable

import (
	"context"
	"slices"

	"github.com/covey-dev/covey/events/durable/durablepb"
)

// mask hides the secrets of an execution's version in errors that its function has sent. The executor
// cannot do that, because these errors are part of a checkpoint or a result. Some of them may be nil.
func (e *Engine) mask(ctx context.Context, h *durablepb.Execution, failures ...*Failure) {
	failures = slices.DeleteFunc(failures, func(f *Failure) bool { return f == nil })
	if len(failures) == 0 || e.cfg.Masker == nil {
		return
	}
	version := e.cfg.Control.View().Version(versionKey(h.GetApp(), h.GetFunction(), h.GetVersion()))
	if version == nil {
		return
	}
	masker := e.cfg.Masker(ctx, version)
	for _, f := range failures {
		f.Type = masker.Text(f.Type)
		f.Message = masker.Text(f.Message)
		f.Data = masker.Text(f.Data)
		for i, line := range f.Stack {
			f.Stack[i] = masker.Text(line)
		}
	}
}

// maskUpdates is mask for the errors of a checkpoint.
func (e *Engine) maskUpdates(ctx context.Context, h *durablepb.Execution, q *Checkpoint) {
	var failures []*Failure
	for _, u := range q.Updates {
		if u.Error != nil {
			failures = append(failures, u.Error)
		}
	}
	e.mask(ctx, h, failures...)
}
