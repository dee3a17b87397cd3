package executor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// A plugins.Input is fetched into a file before its call takes a slot, and then linked into the instance.
// The file is always a copy, through which no function can reach a blob.

// Fetch copies a call's payload to this node's disk, and returns it with its File. It blocks until it is done or
// ctx is. The caller must call release once the call has ended. Every error wraps plugins.ErrNotStarted.
func (e *Executor) Fetch(ctx context.Context, spec *Spec, req *plugins.Call) (_ *plugins.Input, release func(), _ error) {
	if err := e.checkInput(spec, req); err != nil {
		return nil, nil, err
	}
	failed := func(err error) error {
		return fmt.Errorf("fetch the payload of %s: %w: %w", spec.Key, err, plugins.ErrNotStarted)
	}
	file, err := e.cfg.Sandbox.CreateInput()
	if err != nil {
		return nil, nil, failed(err)
	}
	done, err := e.cfg.Input(ctx, req.Input, file)
	release = func() {
		// A function that still has the file open would otherwise keep its space, which counts towards no limit.
		if err := errors.Join(file.Truncate(0), file.Close(), os.Remove(file.Name())); err != nil {
			e.log.Debug().Err(err).Msg("cannot remove payload file")
		}
		if done != nil {
			done()
		}
	}
	if err != nil {
		release()
		return nil, nil, failed(err)
	}
	return &plugins.Input{Pieces: req.Input.Pieces, File: file.Name()}, release, nil
}

// fetchAndInvoke is Invoke for a call whose payload has not been fetched, because affinity has chosen its node.
func (e *Executor) fetchAndInvoke(ctx context.Context, spec *Spec, req *plugins.Call) (*plugins.Result, error) {
	if req.Delivery().Place == nil && e.Offer(spec).Now == 0 {
		return nil, ErrBacklogged
	}
	in, release, err := e.Fetch(ctx, spec, req)
	if err != nil {
		return nil, err
	}
	call := *req
	call.Input = in
	resp, err := e.Invoke(ctx, spec, &call)
	if err == nil && resp.Stream != nil {
		resp.OnRelease(release)
	} else {
		release()
	}
	return resp, err
}

// checkInput refuses a call whose payload the version could never read.
func (e *Executor) checkInput(spec *Spec, req *plugins.Call) error {
	switch {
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

// linkInput returns the path at which the instance can read the call's payload until the slot is
// released. After an error, the slot has been released and the call has not started.
func (s *slot) linkInput(req *plugins.Call) (path string, err error) {
	in := s.in
	p := in.p
	if in.takesInputFiles == nil || !in.takesInputFiles() {
		p.release(s, time.Now(), 0)
		return "", p.e.inputTooLarge(req, "the function takes at most %d; build it with the current Go SDK, and deploy it again")
	}
	path, s.unlinkInput, err = in.linkInput(req.Input.File, frame.InputPath(req.Attributes.Get(frame.AttributeInputName)))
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
	return "", fmt.Errorf("pass the payload to %s: %w: %w", p.key, err, plugins.ErrNotStarted)
}

// InputFunc writes a payload to a file on the node's disk, and verifies it on the way. The executor
// calls release, unless that is nil, once the file is gone.
type InputFunc func(ctx context.Context, in *plugins.Input, file io.Writer) (release func(), _ error)
