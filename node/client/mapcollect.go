package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"

	"github.com/covey-dev/covey/node/client/wire"
)

// maxResponseInMemory is the largest response that [MapResult.Body] gets.
const maxResponseInMemory = 1 << 20

// ended decides what becomes of a call that has finished.
func (r *mapRun) ended(c *mapCall, found *wire.FoundInvocation) {
	status := found.Invocation // a copy, which does not keep the other responses alive
	failure := r.judge(c, &status)
	r.window.learn(c.input.bytes(), status.Bytes)
	if r.repeats(c, &status, failure) {
		c.alone = c.alone || status.Dropped && c.repeats > 0
		r.repeat(c)
		return
	}
	status.Error = nil // it may have a long stack
	status.Attempts += c.spent
	c.status = &status
	if r.setsAside(c, failure) {
		return
	}
	r.progress.countCall(c.status)
	held := mapCharge{stored: status.Bytes, expected: status.Bytes + callOverhead}
	switch {
	case failure != nil: // its dead letter keeps the payload
		if status.Dropped && c.input.Output != nil && !c.earlier {
			r.sender.dropped++
		}
		r.complete(c, MapResult{Err: failure})
	case status.Output != nil:
		r.sender.dropped = 0
		r.window.charge(c, mapCharge{})
		r.complete(c, MapResult{})
	case int64(len(found.Response)) == status.Bytes && r.memory+status.Bytes < 2*maxMapMemory:
		r.window.charge(c, held)
		r.complete(c, MapResult{Body: found.Response, SHA256: sha256.Sum256(found.Response)})
	default:
		r.window.charge(c, held)
		r.downloads = append(r.downloads, c)
	}
}

// judge returns why a finished call is no result of its input, or nil.
func (r *mapRun) judge(c *mapCall, status *wire.Invocation) error {
	if err := failureOf(status); err != nil {
		return err
	}
	anyVersion := c.adopted && r.Retry
	if status.Version != r.Version && !anyVersion {
		return fmt.Errorf("it ran on version %d instead of %d", status.Version, r.Version)
	}
	if c.input.Open != nil && status.InputSHA256 != fmt.Sprintf("%x", c.input.SHA256) {
		return errInputChanged
	}
	return nil
}

// repeats reports whether a call that has failed deserves another.
func (r *mapRun) repeats(c *mapCall, status *wire.Invocation, failure error) bool {
	switch {
	case failure == nil:
		return false
	case status.Status == wire.InvocationCancelled:
		return c.earlier
	case status.Dropped: // the run's other calls may have taken the room
		return !c.alone && c.charge.stored+status.Bytes < r.window.room()
	}
	otherVersion := status.Version != 0 && status.Version != r.Version
	return c.adopted && (r.Retry || otherVersion)
}

// failureOf returns why a call has not succeeded, or nil.
func failureOf(call *wire.Invocation) error {
	if call.Status == wire.InvocationSucceeded {
		return nil
	}
	var raised wire.FunctionError
	if json.Unmarshal(call.Error, &raised) != nil || raised.Message == "" {
		raised = wire.FunctionError{Message: cmp.Or(call.Reason, call.Status)}
	}
	brief := &wire.FunctionError{Type: fmt.Sprintf("%.100s", raised.Type), Message: fmt.Sprintf("%.1000s", raised.Message)}
	return &Error{Problem: wire.Problem{Code: wire.CodeFunctionError, Error: brief}}
}

// repeat makes a call again, under its ID. The cluster must first forget the old one.
func (r *mapRun) repeat(c *mapCall) {
	c.again = true
	r.releases = append(r.releases, c)
	r.releaseDue = true
}

// complete gives a call's inputs their outcome. Of response, it uses Body, File, SHA256 and Err.
func (r *mapRun) complete(c *mapCall, response MapResult) {
	r.memory -= int64(len(c.input.Body))
	c.input = MapInput{}
	response.Call = c.status
	results := []MapResult{response}
	if r.Batch > 0 && response.Err == nil {
		var err error
		if results, err = divide(response, len(c.items)); err != nil {
			results = []MapResult{{Err: err}}
		}
	}
	if len(results) < len(c.items) { // one input may have spoiled the batch
		for _, item := range c.items {
			r.enqueueBatch([]*mapItem{item})
		}
		r.discard(c)
		return
	}
	c.unreported = len(c.items)
	for i, item := range c.items {
		item.Call = c.status
		item.Body = results[i].Body
		item.File = results[i].File
		item.SHA256 = results[i].SHA256
		item.Err = results[i].Err
		item.element = nil
		item.from = c
		r.finish(item, c.earlier)
	}
	c.items = nil
}

// download starts to fetch the responses that were too large for a lookup.
func (r *mapRun) download(ctx context.Context) {
	for ; len(r.downloads) > 0 && r.fetching < mapRequests; r.downloads = r.downloads[1:] {
		c := r.downloads[0]
		inMemory := c.status.Bytes <= maxResponseInMemory && r.memory < maxMapMemory
		r.fetching++
		r.spawn(func() func() error {
			response, err := r.fetch(ctx, c, inMemory)
			return func() error {
				r.fetching--
				if refusedWith(err, wire.CodeNotFound) {
					response.Err = fmt.Errorf("read its response: %w", err)
				} else if err != nil {
					return fmt.Errorf("read the result of %s: %w", c.id, err)
				}
				r.complete(c, response)
				return nil
			}
		})
	}
}

// fetch downloads a call's response into memory or a file.
func (r *mapRun) fetch(ctx context.Context, c *mapCall, inMemory bool) (response MapResult, err error) {
	err = r.persist(ctx, func() error {
		if inMemory {
			var body bytes.Buffer
			sum, err := r.copyResponse(ctx, c, &body)
			response = MapResult{Body: body.Bytes(), SHA256: sum}
			return err
		}
		mode := os.FileMode(0o666) // the caller may keep the file
		if r.TempDir == "" {
			mode = 0o600 // all users share that directory
		}
		path := filepath.Join(cmp.Or(r.TempDir, os.TempDir()), fmt.Sprintf("covey-%s-%d", r.nonce, c.items[0].position))
		file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
		if err != nil {
			return err
		}
		sum, err := r.copyResponse(ctx, c, file)
		if closed := file.Close(); err != nil || closed != nil {
			_ = os.Remove(path) // the other error says more
			return cmp.Or(err, closed)
		}
		response = MapResult{File: path, SHA256: sum}
		return nil
	})
	return response, err
}

// copyResponse prefers a node that has a large response. Any other would relay it, and so load two more links.
func (r *mapRun) copyResponse(ctx context.Context, c *mapCall, to io.Writer) (sum [sha256.Size]byte, _ error) {
	var lacking []*endpoint
	for {
		t := newTransfer(ctx, r.downloadsOver, &r.received, lacking)
		t.watch()
		header := http.Header{}
		choosy := c.status.Bytes >= largeTransfer && t.via != nil && !slices.Contains(lacking, t.via)
		if choosy {
			header.Set(wire.HeaderOnlyLocal, "true")
		}
		hash := sha256.New()
		local, remote := t.end(r.client.copyResult(t.ctx, r.Call.App, c.id, header, transferWriter{io.MultiWriter(to, hash), t}))
		if !choosy || !refusedWith(remote, wire.CodeConflict) {
			return [sha256.Size]byte(hash.Sum(nil)), cmp.Or(local, remote)
		}
		lacking = append(lacking, t.via)
	}
}

// discard releases a call whose outcome the run no longer needs, unless the caller saves nothing.
func (r *mapRun) discard(c *mapCall) {
	if r.Sync == nil {
		r.window.charge(c, mapCharge{})
		delete(r.unreleased, c.id)
		return
	}
	r.releases = append(r.releases, c)
}

// release starts to delete outcomes from the cluster. It waits for more of them while the run has other work.
func (r *mapRun) release(ctx context.Context) {
	last := r.inputs == nil && r.reported == r.read
	blocked := len(r.fresh) > 0 && r.unfinished() == 0
	due := r.releaseDue || last || blocked
	if r.releasing || len(r.releases) == 0 || !due {
		return
	}
	calls := r.releases
	r.releases = nil
	r.releasing = true
	r.releaseDue = false
	r.spawn(func() func() error {
		err := r.syncAndRelease(ctx, idsOf(calls))
		return func() error {
			r.releasing = false
			if err != nil {
				r.releases = append(r.releases, calls...)
				return err
			}
			for _, c := range calls {
				r.window.backlog.UsedBytes -= c.charge.stored
				r.window.charge(c, mapCharge{})
				if c.again {
					r.putFresh(&mapCall{id: c.id, items: c.items, input: c.input, alone: c.alone, repeats: c.repeats + 1, spent: c.spent})
				} else {
					delete(r.unreleased, c.id)
				}
			}
			return nil
		}
	})
}

func (r *mapRun) syncAndRelease(ctx context.Context, ids []string) error {
	if r.Sync != nil {
		if err := r.Sync(); err != nil {
			return err
		}
	}
	for page := range slices.Chunk(ids, wire.MaxLookup) {
		err := r.persist(ctx, func() error { return r.client.ReleaseInvocations(ctx, r.Call.App, wire.InvocationRelease{IDs: page}) })
		if err != nil {
			return fmt.Errorf("free saved results: %w", err)
		}
	}
	return nil
}
