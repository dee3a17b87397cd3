package eventing

import (
	"cmp"
	"context"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/async"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/api/submission"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
)

// Calls counts and reads background work. [async.Calls] implements it.
type Calls interface {
	Survey(ctx context.Context, app string, q async.SurveyQuery) (async.Survey, error)
	Groups(ctx context.Context, req *eventspb.ListGroupsRequest) (_ *eventspb.ListGroupsResponse, reports map[string][]byte, _ error)
	Report(ctx context.Context, app, group string) (report, failures []byte, _ error)
	Reports(ctx context.Context, app string) ([]*eventspb.Item, error)
	OpenInput(ctx context.Context, app string, m *eventspb.Message) (io.ReadCloser, error)
	HoldsCalls(app, queue string) bool
	Purge(ctx context.Context, app, queue string, sel async.Selector, seqs []uint64) (int, error)
}

// Past collects what the nodes remember of background work. Package inspect implements and documents it.
type Past interface {
	FailedAttempts(ctx context.Context, app, id string) []wire.FailedAttempt
	Depths(ctx context.Context, queue string) []wire.Depth
}

func (s *Messages) surveyRoutes() []rest.Route {
	const waiting = "/v1/apps/{app}/backlog/{waiting}/{queue}"
	return []rest.Route{
		// Survey counts an app's asynchronous calls, or the messages of one queue, by status and by cause. It also lists a page of
		// those with one status. It changes nothing, and its time does not grow with the backlog.
		{Method: "POST", Path: "/v1/apps/{app}/survey", Action: auth.Read, Handle: rest.WithBody(s.survey), In: wire.SurveyQuery{}, Out: wire.Survey{}},
		// SurveyGroups lists an app's groups with their counts. It changes nothing.
		{Method: "POST", Path: "/v1/apps/{app}/survey/groups", Action: auth.Read, Handle: rest.WithBody(s.surveyGroups), In: wire.GroupQuery{}, Out: wire.Groups{}},
		// FailedAttempts lists those of an asynchronous call or an event, as far as the nodes remember them, oldest first.
		{Method: "GET", Path: "/v1/apps/{app}/invocations/{id}/attempts", Action: auth.Read, Handle: s.failedAttempts, Out: wire.List[wire.FailedAttempt]{}},
		// Depths returns a queue's length in each minute of the last day in which it had messages.
		{Method: "GET", Path: waiting + "/depths", Action: auth.Read, Handle: s.depths, Out: wire.List[wire.Depth]{}},
		// Payload returns the whole payload of a message or a dead letter.
		{Method: "GET", Path: waiting + "/messages/{seq}", Action: auth.Read, Handle: s.payload, Out: rest.Media("application/octet-stream")},
	}
}

// checkPaging refuses what no list can serve.
func checkPaging(after, before string, limit int) error {
	if after != "" && before != "" || limit < 0 || limit > maxListedMany {
		return rest.BadRequest("use only one of after and before, and a limit from 0 to " + strconv.Itoa(maxListedMany))
	}
	return nil
}

// neighbours returns the cursors of the pages around one with the given first and last entry. more refers to the direction of the request.
func neighbours(after, before, first, last string, more bool) (previous, next string) {
	if after != "" || before != "" && more {
		previous = first
	}
	if before != "" || more {
		next = last
	}
	return previous, next
}

// survey serves POST …/survey.
func (s *Messages) survey(c *rest.Request, in wire.SurveyQuery) error {
	if s.Events == nil {
		return rest.ErrNoEvents
	}
	err := checkPaging(in.After, in.Before, in.Limit)
	q := async.SurveyQuery{Selector: async.Selector(in.Selector), From: in.After + in.Before, Backward: in.Before != "", Limit: in.Limit}
	if kind, name, _ := strings.Cut(in.Queue, "/"); err == nil && in.Queue != "" {
		q.Queue, err = s.findBacklog(c, events.Kind(kind), name)
	}
	if err != nil {
		return err
	}
	ask := s.Calls.Survey
	if q.Status == wire.InvocationWaiting {
		ask = s.surveyWaiting
	}
	found, err := ask(c.R.Context(), string(rest.AppOf(c.R)), q)
	if err != nil {
		return err
	}
	out := wire.Survey{Counting: found.GetCounting(), DeadLetters: found.GetLetters(), OtherCauses: found.GetOtherCauses(), Items: []wire.SurveyItem{}}
	out.Counts, out.Waiting = countsOf(found.GetCounts())
	for _, cause := range found.GetCauses() {
		out.Causes = append(out.Causes, wire.Cause{Cause: cause.GetCause(), Count: cause.GetCount(), DeadLetters: cause.GetLetters()})
	}
	for _, call := range found.Calls {
		status := submission.Status(rest.AppOf(c.R), call.Status)
		item := wire.SurveyItem{
			Status: status.Status, WaitReason: status.WaitReason, Cancelling: status.Cancelling,
			ID: call.ID, Function: call.Function, Seq: call.Seq, Group: call.Group, Priority: call.Priority, Attempts: call.Attempts,
			Input: call.Input, Reason: call.Reason, Accepted: call.Accepted, Next: call.Next, Finished: call.Finished, Took: wire.Duration(call.Took),
		}
		if call.Queue != "" {
			kind, _, name := trigger.OwnerOf(s.Control.View(), call.Queue)
			item.Queue = string(kind) + "/" + name
		}
		out.Items = append(out.Items, item)
	}
	if n := len(found.Calls); n > 0 {
		out.Previous, out.Next = neighbours(in.After, in.Before, found.Calls[0].Place, found.Calls[n-1].Place, found.GetMore())
	}
	return c.Reply(http.StatusOK, out)
}

// countsOf converts counts by stage to counts by state, and to those of the waiting calls by stage.
func countsOf(byStage []uint64) (states, waiting map[string]uint64) {
	states, waiting = map[string]uint64{}, map[string]uint64{}
	for stage, n := range byStage {
		switch name := strings.ToLower(strings.TrimPrefix(eventspb.Stage(stage).String(), "STAGE_")); name {
		case "unspecified":
		case async.StageReady, async.StageDelayed, async.StageRetrying:
			waiting[name] = n
			states[wire.InvocationWaiting] += n
		default:
			states[name] = n
		}
	}
	return states, waiting
}

// surveyWaiting merges the pages of the three stages in which a call waits, because the events leader lists one stage at a time.
func (s *Messages) surveyWaiting(ctx context.Context, app string, q async.SurveyQuery) (async.Survey, error) {
	order := func(a, b async.Surveyed) int {
		if q.Backward {
			a, b = b, a
		}
		return cmp.Or(cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Seq, b.Seq))
	}
	var merged async.Survey
	var ends []async.Surveyed // the last call of each page that has more behind it
	for _, q.Status = range []string{async.StageRetrying, async.StageDelayed, async.StageReady} {
		page, err := s.Calls.Survey(ctx, app, q)
		if err != nil || page.GetCounting() || q.ID != "" {
			return page, err
		}
		if page.GetMore() && len(page.Calls) > 0 {
			ends = append(ends, slices.MaxFunc(page.Calls, order))
		}
		merged = async.Survey{SurveyResponse: page.SurveyResponse, Calls: append(merged.Calls, page.Calls...)}
	}
	slices.SortFunc(merged.Calls, order)
	// A call that has changed its stage meanwhile is on two pages.
	merged.Calls = slices.CompactFunc(merged.Calls, func(a, b async.Surveyed) bool { return order(a, b) == 0 })
	if len(ends) > 0 { // beyond the first of them, the list would lack calls
		end := slices.MinFunc(ends, order)
		merged.Calls = slices.DeleteFunc(merged.Calls, func(c async.Surveyed) bool { return order(c, end) > 0 })
	}
	merged.More = len(ends) > 0 || len(merged.Calls) > q.Limit
	merged.Calls = merged.Calls[:min(len(merged.Calls), q.Limit)]
	if q.Backward {
		slices.Reverse(merged.Calls)
	}
	return merged, nil
}

// surveyGroups serves POST …/survey/groups.
func (s *Messages) surveyGroups(c *rest.Request, in wire.GroupQuery) error {
	if s.Events == nil {
		return rest.ErrNoEvents
	}
	if err := checkPaging(in.After, in.Before, in.Limit); err != nil {
		return err
	}
	req := &eventspb.ListGroupsRequest{
		App: string(rest.AppOf(c.R)), Prefix: in.Prefix, From: in.After + in.Before, Backward: in.Before != "", Max: int32(cmp.Or(in.Limit, defaultListed)),
	}
	out := wire.Groups{Items: []wire.SurveyedGroup{}}
	if in.Name != "" {
		req.Names = []string{in.Name}
	} else if in.Maps {
		names, err := s.latestMaps(c.R.Context(), req.GetApp())
		if err != nil {
			return err
		}
		if req.Names = names[:min(len(names), int(req.GetMax()))]; len(names) == 0 {
			return c.Reply(http.StatusOK, out)
		}
	}
	found, reports, err := s.Calls.Groups(c.R.Context(), req)
	if err != nil {
		return err
	}
	for _, g := range found.GetGroups() {
		group := s.surveyedGroup(req.GetApp(), g)
		report := reports[g.GetName()]
		var failures []byte
		if in.Name != "" && len(report) > 0 {
			if report, failures, err = s.Calls.Report(c.R.Context(), req.GetApp(), in.Name); err != nil {
				return err
			}
		}
		if group.Map, err = submission.MapReport(report, failures); err != nil {
			return err
		}
		out.Items = append(out.Items, group)
	}
	if !in.Maps { // a map counts its own inputs
		if err := s.addExecutions(c.R.Context(), req.GetApp(), out.Items); err != nil {
			return err
		}
	}
	if n := len(out.Items); n > 0 && req.Names == nil {
		out.Previous, out.Next = neighbours(in.After, in.Before, out.Items[0].Group.Group, out.Items[n-1].Group.Group, found.GetMore())
	}
	return c.Reply(http.StatusOK, out)
}

func (s *Messages) surveyedGroup(app string, g *eventspb.NamedGroup) wire.SurveyedGroup {
	out := wire.SurveyedGroup{Group: submission.Group(g.GetName(), g.GetInfo())}
	for _, q := range g.GetQueues() {
		kind, _, name := trigger.OwnerOf(s.Control.View(), q.GetQueue())
		holds := wire.HoldsMessages
		if kind.Durable() {
			holds = wire.HoldsExecutions
		} else if s.Calls.HoldsCalls(app, q.GetQueue()) {
			holds = wire.HoldsCalls
		}
		out.Queues = append(out.Queues, wire.GroupQueue{Queue: string(kind) + "/" + name, Holds: holds, Unfinished: q.GetLive(), DeadLetters: q.GetDead()})
	}
	return out
}

// addExecutions counts those of each group.
func (s *Messages) addExecutions(ctx context.Context, app string, groups []wire.SurveyedGroup) error {
	var names []string
	for _, g := range groups {
		names = append(names, g.Group.Group)
	}
	found, err := s.Durable.CountGroups(ctx, app, names)
	for i, name := range names {
		for _, counts := range found[name] {
			groups[i].Executions = append(groups[i].Executions, wire.GroupExecutions(counts))
		}
	}
	return err
}

// latestMaps returns the groups of an app's maps, the latest to report first.
func (s *Messages) latestMaps(ctx context.Context, app string) ([]string, error) {
	reports, err := s.Calls.Reports(ctx, app)
	revisions := map[string]uint64{}
	for _, r := range reports {
		revisions[r.GetKey()] = r.GetRevision()
	}
	return slices.SortedFunc(maps.Keys(revisions), func(a, b string) int { return cmp.Compare(revisions[b], revisions[a]) }), err
}

// failedAttempts serves GET …/invocations/{id}/attempts.
func (s *Messages) failedAttempts(c *rest.Request) error {
	if s.Events == nil {
		return rest.ErrNoEvents
	}
	return c.Reply(http.StatusOK, wire.List[wire.FailedAttempt]{Items: s.Past.FailedAttempts(c.R.Context(), string(rest.AppOf(c.R)), c.R.PathValue("id"))})
}

// depths serves GET …/depths.
func (s *Messages) depths(c *rest.Request) error {
	queue, err := s.backlogOf(c)
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, wire.List[wire.Depth]{Items: s.Past.Depths(c.R.Context(), queue)})
}

// payload serves GET …/messages/{seq}.
func (s *Messages) payload(c *rest.Request) error {
	m, err := s.messageOf(c)
	if err != nil {
		return err
	}
	if m.GetContentType() == store.ChangeType { // as a list shows it
		m = &eventspb.Message{Body: []byte(s.eventOf(c.R.Context(), m, &pageBudget{each: maxPage, all: maxPage}).Text)}
	}
	rest.SetReadDeadline(c.W, time.Time{}) // its end would cancel a long download
	body, err := s.Calls.OpenInput(c.R.Context(), string(rest.AppOf(c.R)), m)
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }()
	h := c.W.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Length", strconv.FormatInt(max(m.GetBlobBytes(), int64(len(m.GetBody()))), 10))
	h.Set(wire.HeaderLength, h.Get("Content-Length"))
	c.W.WriteHeader(http.StatusOK)
	_, _ = io.Copy(c.W, body) // the client detects truncation by Content-Length
	return nil
}

// messageOf returns the live message or the dead letter in a request's path.
func (s *Messages) messageOf(c *rest.Request) (*eventspb.Message, error) {
	queue, err := s.backlogOf(c)
	if err != nil {
		return nil, err
	}
	seq, err := strconv.ParseUint(c.R.PathValue("seq"), 10, 64)
	if err != nil || seq == 0 {
		return nil, rest.BadRequest("a sequence number is a positive whole number")
	}
	for _, dead := range []bool{false, true} { // in the order in which a message moves
		page, err := s.Events.Browse(c.R.Context(), &eventspb.BrowseRequest{Queue: queue, Dead: dead, After: seq - 1, Max: 1})
		if err != nil {
			return nil, err
		}
		if found := page.GetMessages(); len(found) > 0 && found[0].GetSeq() == seq {
			return found[0].GetMessage(), nil
		}
	}
	return nil, rest.NotFound("the message has left its queue")
}
