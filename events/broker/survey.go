package broker

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
)

const (
	// maxPendingCounts limits the surveys that wait for finishCounts. A further one joins them when its caller asks again.
	maxPendingCounts = 16
	// maxCountTime ends a count that cannot keep up with the writes.
	maxCountTime = time.Minute
)

// Survey counts messages and results by stage and cause, and lists a page of them.
func (c *Client) Survey(ctx context.Context, req *eventspb.SurveyRequest) (*eventspb.SurveyResponse, error) {
	return ask(ctx, c, "survey the calls", eventspb.EventsClient.Survey, req)
}

// ListGroups counts the messages of a page of groups.
func (c *Client) ListGroups(ctx context.Context, req *eventspb.ListGroupsRequest) (*eventspb.ListGroupsResponse, error) {
	return ask(ctx, c, "list the groups", eventspb.EventsClient.ListGroups, req)
}

// Survey implements eventspb.EventsServer.
func (s *server) Survey(ctx context.Context, req *eventspb.SurveyRequest) (*eventspb.SurveyResponse, error) {
	return onLeader(s, func(l *leader) (*eventspb.SurveyResponse, error) { return l.survey(ctx, req) })
}

// ListGroups implements eventspb.EventsServer.
func (s *server) ListGroups(ctx context.Context, req *eventspb.ListGroupsRequest) (*eventspb.ListGroupsResponse, error) {
	return onLeader(s, func(l *leader) (*eventspb.ListGroupsResponse, error) { return l.listGroups(ctx, req) })
}

// Survey implements eventspb.EventsClient.
func (c localClient) Survey(ctx context.Context, req *eventspb.SurveyRequest, _ ...grpc.CallOption) (*eventspb.SurveyResponse, error) {
	return c.server.Survey(ctx, req)
}

// ListGroups implements eventspb.EventsClient.
func (c localClient) ListGroups(ctx context.Context, req *eventspb.ListGroupsRequest, _ ...grpc.CallOption) (*eventspb.ListGroupsResponse, error) {
	return c.server.ListGroups(ctx, req)
}

// beginCount waits until the store is up to date and the leases are known, or running messages would seem to wait.
func (l *leader) beginCount(ctx context.Context) error {
	if err := l.proposer.readBarrier(ctx); err != nil {
		return err
	}
	return l.awaitReports(ctx)
}

func (l *leader) survey(ctx context.Context, req *eventspb.SurveyRequest) (*eventspb.SurveyResponse, error) {
	if err := l.beginCount(ctx); err != nil {
		return nil, err
	}
	var group uint64
	if queues := req.GetQueues(); req.GetGroup() != "" && len(queues) > 0 {
		_, app, _, _ := events.Split(queues[0]) // a malformed name has no messages
		var err error
		if group, _, err = l.store.Group(app, req.GetGroup(), nil); err != nil {
			return nil, err
		}
	}
	leased := map[string][]uint64{}
	err := l.leases.do(ctx, func() {
		for _, queue := range req.GetQueues() {
			leased[queue] = l.leases.leased(queue, group)
		}
	})
	if err != nil {
		return nil, err
	}
	res, err := l.store.Survey(req, l.cfg.clock.Now().UnixMilli(), leased)
	if err != nil {
		return nil, err
	}
	if res.GetCounting() {
		select {
		case l.counts <- &eventspb.SurveyRequest{Queues: req.GetQueues(), Results: req.GetResults(), Group: req.GetGroup()}:
		default:
		}
		return res, nil
	}
	err = l.leases.do(ctx, func() {
		for _, e := range res.GetEntries() {
			if e.GetMessage() != nil {
				l.leases.setState(e.GetMessage())
			}
		}
	})
	if err != nil {
		return nil, err // the posted function may still write res
	}
	return res, nil
}

// finishCounts reads the rest of a large backlog after its first survey, so that no request waits for that. It returns when ctx is done.
func (l *leader) finishCounts(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case req := <-l.counts:
			l.finishCount(ctx, req)
		}
	}
}

func (l *leader) finishCount(ctx context.Context, req *eventspb.SurveyRequest) {
	ctx, cancel := context.WithTimeout(ctx, maxCountTime)
	defer cancel()
	for ctx.Err() == nil {
		res, err := l.store.Survey(req, l.cfg.clock.Now().UnixMilli(), nil)
		if err != nil || !res.GetCounting() { // the next request meets the same error, and returns it
			return
		}
	}
}

func (l *leader) listGroups(ctx context.Context, req *eventspb.ListGroupsRequest) (*eventspb.ListGroupsResponse, error) {
	if err := l.beginCount(ctx); err != nil {
		return nil, err
	}
	var res *eventspb.ListGroupsResponse
	var readErr error
	if err := l.leases.do(ctx, func() { res, readErr = l.store.Groups(req, l.leases.countedIn) }); err != nil {
		return nil, err // the posted function may still write res
	}
	return res, readErr
}
