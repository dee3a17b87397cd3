package broker

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/rpcerr"
)

// route leads to the nodes of the cluster.
type route interface {
	// reach returns a node's service when a connection to it stands. After an error
	// nothing was sent.
	reach(ctx context.Context, node string) (eventspb.EventsClient, error)
	// guess returns the node that leads as far as this one knows, or one that may know
	// better; empty if there is none.
	guess() string
}

const (
	// searchFirst and searchMost are the pauses between two looks for the leader.
	searchFirst, searchMost = 10 * time.Millisecond, 250 * time.Millisecond
	// hintsMax is how many hints are followed before the next pause: after a change of
	// leaders two nodes may name each other.
	hintsMax = 3
)

// finder finds the leader, and remembers it for the next call.
type finder struct {
	route route
	last  atomic.Pointer[string]
}

// search is one call's way to the leader.
type search struct {
	finder *finder
	node   string // who was asked
	hops   int
	pause  backoff.Backoff
}

func (f *finder) search() *search {
	return &search{finder: f, pause: backoff.New(searchFirst, searchMost)}
}

// next returns the node to ask now. After an error nothing was sent.
func (s *search) next(ctx context.Context) (eventspb.EventsClient, error) {
	if s.node == "" {
		if last := s.finder.last.Load(); last != nil {
			s.node = *last
		}
	}
	if s.node == "" {
		s.node = s.finder.route.guess()
	}
	if s.node == "" {
		return nil, notLeader("")
	}
	client, err := s.finder.route.reach(ctx, s.node)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", events.ErrUnavailable, err)
	}
	return client, nil
}

// found remembers who answered.
func (s *search) found() {
	if last := s.finder.last.Load(); last == nil || *last != s.node {
		s.finder.last.Store(&s.node)
	}
}

// missed learns from an error of the node that was asked, and waits if there is no
// better hint; false means that ctx ended.
func (s *search) missed(ctx context.Context, err error) bool {
	s.finder.last.Store(nil)
	hint := ""
	if e, ok := errors.AsType[*rpcerr.NotLeaderError](err); ok && e.Leader != s.node {
		hint = e.Leader
	}
	if s.node = hint; hint != "" && s.hops < hintsMax {
		s.hops++
		return ctx.Err() == nil
	}
	s.node, s.hops = "", 0
	return s.pause.Wait(ctx)
}

// askTimeout bounds a question whose caller has no deadline.
const askTimeout = 15 * time.Second

// ask puts a question to the leader, again and again until it is answered or ctx ends.
// It must be one that can be asked twice.
func (f *finder) ask(ctx context.Context, question func(context.Context, eventspb.EventsClient) error) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, askTimeout)
		defer cancel()
	}
	for s := f.search(); ; {
		client, err := s.next(ctx)
		if err == nil {
			err = fromStatus(question(ctx, client))
		}
		if err == nil {
			s.found()
			return nil
		}
		if !errors.Is(err, events.ErrUnavailable) && !lost(err) {
			return err
		}
		if !s.missed(ctx, err) {
			return fmt.Errorf("%w: %w: %w", events.ErrUnavailable, ctx.Err(), err)
		}
	}
}

// lost reports whether an answer was lost on the way, so that nobody knows whether the
// question arrived.
func lost(err error) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return true
	default:
		return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
	}
}
