package async

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
)

// SurveyQuery selects what [Calls.Survey] counts. Its Status is the stage to list.
type SurveyQuery struct {
	Selector
	// Queue is the internal name of any queue. It selects that queue's messages instead of the app's calls.
	Queue string
	// The page has up to Limit entries. It begins after the place From, or with Backward ends before it.
	From     string
	Backward bool
	Limit    int
}

// Survey has the counts of a query, and one page.
type Survey struct {
	*eventspb.SurveyResponse
	Calls []Surveyed
}

// Surveyed is a call or a message on a page.
type Surveyed struct {
	*Status
	Place string
	// Queue and Seq are empty once its message is gone.
	Queue string
	Seq   uint64
	// Input is the beginning of its payload. Only a list has it.
	Input string
}

// Survey counts an app's calls by stage and by cause, and lists those of one stage. Its time does not grow with their number.
// With an ID, it only finds that call.
func (c *Calls) Survey(ctx context.Context, app string, q SurveyQuery) (Survey, error) {
	if q.ID != "" {
		return c.surveyOne(ctx, app, q)
	}
	ended := []string{dispatch.StatusFailed, dispatch.StatusSucceeded, dispatch.StatusCancelled}
	if err := q.check("survey", append([]string{StageReady, StageDelayed, StatusRunning, StageRetrying}, ended...)...); err != nil {
		return Survey{}, err
	}
	req := &eventspb.SurveyRequest{
		Function: q.Function, Group: q.Group, Cause: q.Cause, ErrorType: q.ErrorType, From: q.From, Backward: q.Backward, Max: int32(min(q.Limit, MaxList)),
		Stage: eventspb.Stage(eventspb.Stage_value["STAGE_"+strings.ToUpper(q.Status)]), Queues: []string{q.Queue},
	}
	if !q.Since.IsZero() {
		req.SinceUnixMs = max(q.Since.UnixMilli(), 1)
	}
	if !q.Until.IsZero() {
		req.UntilUnixMs = max(q.Until.UnixMilli(), 1)
	}
	if q.Queue == "" {
		queues, err := c.allQueuesOf(ctx, app, q.Function)
		if err != nil {
			return Survey{}, err
		}
		req.Results, req.Queues = dispatch.ResultKeyspace(app), nil
		for _, queue := range queues {
			req.Queues = append(req.Queues, queue.GetQueue())
		}
	}
	res, err := c.cfg.Store.Survey(ctx, req)
	if err != nil {
		return Survey{}, err
	}
	out := Survey{SurveyResponse: res}
	for _, e := range res.GetEntries() {
		if m := e.GetMessage(); m != nil {
			call := c.surveyed(app, m, e.GetPlace())
			call.Input = e.GetInput()
			out.Calls = append(out.Calls, call)
			continue
		}
		r, err := dispatch.ReadResult(e.GetResult())
		if err != nil {
			return Survey{}, err
		}
		out.Calls = append(out.Calls, Surveyed{Status: &Status{ID: e.GetResult().GetKey(), Result: *r}, Place: e.GetPlace()})
	}
	return out, nil
}

// surveyed describes a message of any queue.
func (c *Calls) surveyed(app string, m *eventspb.Stored, place string) Surveyed {
	s, isCall := c.statusOf(app, m)
	if !isCall {
		s = statusIn(cmp.Or(c.cfg.Rules(m.GetQueue()), &dispatch.Rule{}), m)
		s.ID = m.GetMessage().GetId()
	}
	return Surveyed{Status: s, Place: place, Queue: m.GetQueue(), Seq: m.GetSeq()}
}

func (c *Calls) surveyOne(ctx context.Context, app string, q SurveyQuery) (Survey, error) {
	s, err := c.queued(ctx, app, q.ID)
	if s != nil {
		return Survey{Calls: []Surveyed{c.surveyed(app, s.stored, "")}}, nil
	}
	if err == nil {
		s, err = c.Status(ctx, app, q.ID)
	}
	if errors.Is(err, events.ErrNotFound) {
		return Survey{}, nil
	} else if err != nil {
		return Survey{}, err
	}
	return Survey{Calls: []Surveyed{{Status: s}}}, nil
}

// OpenInput opens the payload of a message. The caller must close it.
func (c *Calls) OpenInput(ctx context.Context, app string, m *eventspb.Message) (io.ReadCloser, error) {
	switch {
	case len(m.GetPieces()) > 0:
		return c.cfg.Objects.ReadData(ctx, app, &eventspb.Object{Bytes: m.GetBlobBytes(), Pieces: m.GetPieces()}), nil
	case m.GetBlob() != "":
		return c.cfg.Blobs.Open(ctx, m.GetBlob())
	case m.GetInput() != nil:
		return nil, errdefs.New(errdefs.ErrConflict, fmt.Sprintf("the input is the object %q in bucket %s; read it there", m.GetInput().GetKey(), m.GetInput().GetBucket()))
	}
	return io.NopCloser(bytes.NewReader(m.GetBody())), nil
}

// Groups counts a page of an app's groups. It also returns the reports of those that are maps, by name.
func (c *Calls) Groups(ctx context.Context, req *eventspb.ListGroupsRequest) (_ *eventspb.ListGroupsResponse, reports map[string][]byte, _ error) {
	res, err := c.cfg.Store.ListGroups(ctx, req)
	if err != nil {
		return nil, nil, err
	}
	var names []*eventspb.ItemName
	for _, g := range res.GetGroups() {
		names = append(names, &eventspb.ItemName{Keyspace: reportKeyspace(req.GetApp()), Key: g.GetName()})
	}
	reports = map[string][]byte{}
	for len(names) > 0 {
		items, err := c.cfg.Store.GetMany(ctx, names)
		if err != nil {
			return nil, nil, fmt.Errorf("read the reports of maps: %w", err)
		}
		for _, item := range items {
			reports[item.GetKey()] = item.GetValue()
		}
		names = names[len(items):]
	}
	return res, reports, nil
}

// Reports returns those of an app's maps, up to MaxList of them.
func (c *Calls) Reports(ctx context.Context, app string) ([]*eventspb.Item, error) {
	page, err := c.cfg.Store.Range(ctx, &eventspb.RangeRequest{Keyspace: reportKeyspace(app), Reverse: true, Max: MaxList})
	if err != nil {
		return nil, fmt.Errorf("read the reports of maps: %w", err)
	}
	return page.GetItems(), nil
}
