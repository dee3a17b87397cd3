package executor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// A call with a plugins.Input fetches it into a file of its instance once it has a slot, so the slots
// bound the fetches too. The file is always a copy, through which no function can reach a blob.

// checkInput refuses a call whose payload the version could never read.
func (e *Executor) checkInput(spec *Spec, req *plugins.Call) error {
	switch {
	case req.Input == nil:
		return nil
	case !spec.traits().LargePayloads:
		able := runtimeinfo.Names(func(t runtimeinfo.Traits) bool { return t.LargePayloads })
		return e.inputTooLarge(req, fmt.Sprintf("the runtime %s takes at most %%d; use %s, or pass the key of an object", spec.Runtime, runtimeinfo.Either(able)))
	case e.cfg.Input == nil:
		return e.inputTooLarge(req, "this node takes at most %d")
	}
	return nil
}

// inputTooLarge returns the final refusal of a call. reason is a format for the limit in bytes.
func (e *Executor) inputTooLarge(req *plugins.Call, reason string) error {
	message := fmt.Sprintf("the payload has %d bytes, and "+reason, req.Input.Bytes(), e.cfg.MaxBody)
	return plugins.WithMessage(errors.Join(frame.ErrTooLarge, plugins.ErrNotStarted), message)
}

// fetchInput writes the call's payload to a file, and returns its path in the instance. The file is
// removed when the slot is released. After an error, the slot has been released and the call has not started.
func (s *slot) fetchInput(ctx context.Context, req *plugins.Call) (path string, err error) {
	in := s.in
	p := in.p
	if in.takesInputFiles == nil || !in.takesInputFiles() {
		p.release(s, time.Now(), 0)
		return "", p.e.inputTooLarge(req, "the function takes at most %d; build it with the current Go SDK, and deploy it again")
	}
	path, err = s.writeInput(ctx, req)
	if err == nil {
		return path, nil
	}
	select {
	case <-in.process.Done():
		s.releaseWhenDead()
		return "", fmt.Errorf("%w: %w", &plugins.ExitError{Cause: in.exit}, plugins.ErrNotStarted)
	default:
	}
	p.release(s, time.Now(), 0)
	return "", fmt.Errorf("fetch the payload of %s: %w: %w", p.key, err, plugins.ErrNotStarted)
}

// writeInput gives up at the call's deadline, and when the instance exits.
func (s *slot) writeInput(ctx context.Context, req *plugins.Call) (path string, err error) {
	in := s.in
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if !req.Deadline.IsZero() {
		var stop func()
		ctx, stop = context.WithDeadline(ctx, req.Deadline)
		defer stop()
	}
	watching := in.p.e.spawn(func() {
		select {
		case <-in.process.Done():
			cancel()
		case <-ctx.Done():
		}
	})
	if !watching {
		return "", ErrClosed
	}
	file, path, err := in.createInput(frame.InputPath(req.Attributes.Get(frame.AttributeInputName)))
	if err != nil {
		return "", err
	}
	s.inputFile = file
	s.releaseInput, err = in.p.e.cfg.Input(ctx, req.Input, file)
	return path, err
}

// removeInput deletes the file that fetchInput has written, if any.
func (s *slot) removeInput() {
	if s.inputFile == nil {
		return
	}
	s.in.removeInput(s.inputFile)
	// A function that still has the file open would otherwise keep its space, which counts towards no limit.
	if err := errors.Join(s.inputFile.Truncate(0), s.inputFile.Close()); err != nil {
		s.in.p.e.log.Debug().Str("instance", s.in.id).Err(err).Msg("cannot empty payload file")
	}
	s.inputFile = nil
	if s.releaseInput != nil {
		s.releaseInput()
		s.releaseInput = nil
	}
}

// InputFunc writes a payload to a file on the node's disk, and verifies it on the way. The executor
// calls release, unless that is nil, once the file is gone.
type InputFunc func(ctx context.Context, in *plugins.Input, file io.Writer) (release func(), _ error)
