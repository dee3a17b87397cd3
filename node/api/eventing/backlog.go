package eventing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
)

// maxReason is how many bytes of a settlement's reason a message keeps. No quota counts them.
const maxReason = 1 << 10

// queueKinds returns the kinds of queues in display order.
func queueKinds() []events.Kind {
	return []events.Kind{events.KindQueue, events.KindTrigger, events.KindAsync, events.KindSend, events.KindRun}
}

// receive serves POST …/receive on a queue.
func (s *Messages) receive(c *rest.Request) error {
	in := wire.ReceiveRequest{Max: 1}
	if err := c.Decode(&in); err != nil {
		return err
	}
	queue, err := s.queueOf(c)
	if err != nil {
		return err
	}
	if in.Max < 1 || in.WaitMS < 0 || in.VisibilityTimeoutMS < 0 {
		return rest.BadRequest("max must be positive, and wait_ms and visibility_timeout_ms must not be negative")
	}
	ctx, cancel := c.UntilDrain()
	defer cancel()
	works, err := s.Events.Lease(ctx, &eventspb.LeaseRequest{
		Queue: queue, Max: min(in.Max, defaultListed), WaitMs: min(in.WaitMS, events.MaxWait.Milliseconds()), LeaseMs: in.VisibilityTimeoutMS,
	})
	if err != nil {
		return err
	}
	out := wire.List[wire.Received]{Items: []wire.Received{}}
	// A consumer needs the payload, so release the messages that do not fit in the
	// response.
	limit := max(maxPage, s.Bodies.Max)
	room := &pageBudget{each: limit, all: limit}
	var back []*eventspb.Settle
	for _, w := range works {
		held := map[string]bool{} // the keys whose later messages must wait too
		for _, t := range w.Tasks {
			release := &eventspb.Settle{Lease: t.GetLease(), Verdict: eventspb.Verdict_VERDICT_RELEASE}
			key := t.GetMessage().GetKey()
			if held[key] || t.GetMessage().GetBlobBytes() > room.all && len(out.Items) > 0 {
				back = append(back, release)
				held[key] = key != ""
				continue
			}
			event, err := s.readEvent(ctx, t.GetMessage(), room)
			if errors.Is(err, blob.ErrLost) {
				back = append(back, &eventspb.Settle{Lease: t.GetLease(), Verdict: eventspb.Verdict_VERDICT_DEAD, Reason: events.ReasonLost})
				continue
			} else if err != nil && !errors.Is(err, errdefs.ErrTooLarge) {
				release.Reason = err.Error()
				release.DelayMs = unreadableBackoff.Milliseconds()
				back = append(back, release)
				held[key] = key != ""
				continue
			}
			out.Items = append(out.Items, wire.Received{
				Lease: events.FormatLease(t.GetLease()), Attempt: t.GetLease().GetAttempt(), Until: s.Clock.Now().Add(time.Duration(t.GetLeaseMs()) * time.Millisecond).UTC(),
				Reason: t.GetLastReason(), Event: event,
			})
		}
	}
	if len(back) > 0 {
		_ = s.Events.Settle(ctx, back...) // on failure, their leases expire
	}
	return c.Reply(http.StatusOK, out)
}

// unreadableBackoff delays a message whose payload is unavailable.
const unreadableBackoff = 5 * time.Second

// queueOf returns the internal name of the queue source in the request's path.
func (s *Messages) queueOf(c *rest.Request) (string, error) {
	key := rest.SourceKey(c)
	if key.Kind != state.QueueSource {
		return "", rest.BadRequest("only queues support receiving messages")
	}
	return s.nameOf(key)
}

// settle serves POST …/settle on a queue.
func (s *Messages) settle(c *rest.Request, in wire.SettleRequest) error {
	queue, err := s.queueOf(c)
	if err != nil {
		return err
	}
	verdicts := map[string]eventspb.Verdict{
		"done": eventspb.Verdict_VERDICT_DONE, "retry": eventspb.Verdict_VERDICT_RETRY,
		"release": eventspb.Verdict_VERDICT_RELEASE, "dead": eventspb.Verdict_VERDICT_DEAD,
	}
	settles := make([]*eventspb.Settle, len(in.Leases))
	for i, item := range in.Leases {
		lease := events.ParseLease(queue, item.Lease)
		if lease == nil {
			return rest.BadRequest(strconv.Quote(item.Lease) + " is not a valid lease")
		}
		reason := strings.ToValidUTF8(item.Reason[:min(len(item.Reason), maxReason)], "")
		settles[i] = &eventspb.Settle{Lease: lease, Verdict: verdicts[item.Verdict], Reason: reason}
		if settles[i].GetVerdict() == 0 {
			return rest.BadRequest("verdict " + strconv.Quote(item.Verdict) + " must be done, retry, release or dead")
		}
		if item.DelayMS > 0 {
			settles[i].DelayMs = item.DelayMS
		}
	}
	if err := s.Events.Settle(c.R.Context(), settles...); err != nil {
		return err
	}
	return c.NoContent()
}

// backlog serves GET /v1/apps/{app}/backlog.
func (s *Messages) backlog(c *rest.Request) error {
	if s.Events == nil {
		return rest.ErrNoEvents
	}
	out := wire.Backlog{Queues: []wire.QueueStatus{}, Streams: []wire.StreamStatus{}}
	app := string(rest.AppOf(c.R))
	kinds := queueKinds()
	for _, kind := range state.SourceKinds() {
		if kind != state.QueueSource {
			kinds = append(kinds, events.Kind(kind))
		}
	}
	for _, kind := range kinds {
		found, err := s.Events.Inspect(c.R.Context(), events.Name(kind, app, ""))
		if err != nil {
			return fmt.Errorf("inspect the backlog: %w", err)
		}
		for _, q := range found.GetQueues() {
			if events.OwnershipOf(s.Control.View(), q.GetQueue()) != events.Deleted {
				out.Queues = append(out.Queues, s.queueStatus(q))
			}
		}
		for _, st := range found.GetStreams() {
			if events.OwnershipOf(s.Control.View(), st.GetStream()) != events.Deleted {
				out.Streams = append(out.Streams, s.streamStatus(st))
			}
		}
	}
	return c.Reply(http.StatusOK, out)
}

func (s *Messages) queueStatus(q *eventspb.QueueInfo) wire.QueueStatus {
	kind, _, name := trigger.OwnerOf(s.Control.View(), q.GetQueue())
	out := wire.QueueStatus{
		Kind: string(kind), Name: name, Ready: q.GetReady(), Delayed: q.GetDelayed(), Leased: q.GetLeased(),
		Dead: q.GetDead(), Bytes: q.GetBytes(),
	}
	out.HeldBy, out.Hold = describeHold(q.GetHold())
	if q.GetOldestUnixMs() > 0 {
		out.Oldest = time.UnixMilli(q.GetOldestUnixMs()).UTC()
	}
	return out
}

// describeHold returns wire.QueueStatus.HeldBy and Hold. h may be nil.
func describeHold(h *eventspb.Hold) (heldBy, text string) {
	if h == nil {
		return "", ""
	}
	switch h.GetReason() {
	case eventspb.Hold_REASON_PAUSED:
		return "paused", "its trigger is paused"
	case eventspb.Hold_REASON_MAX_IN_FLIGHT:
		verb := "are"
		if h.GetLimit() == 1 {
			verb = "is"
		}
		return "concurrency", fmt.Sprintf("%v %s in progress, the most that maxConcurrency or maxInstances allow on these nodes", h.GetLimit(), verb)
	case eventspb.Hold_REASON_RATE:
		return "rate", fmt.Sprintf("the function's rate is %v a second", h.GetLimit())
	case eventspb.Hold_REASON_GROUP_CONCURRENCY:
		return "groups", fmt.Sprintf("their groups are at their limits; perGroup.maxConcurrency is %v", h.GetLimit())
	case eventspb.Hold_REASON_GROUP_RATE:
		return "groups", fmt.Sprintf("their groups are at their limits; perGroup.rate is %v a second", h.GetLimit())
	case eventspb.Hold_REASON_WINDOW:
		return "window", describeWindow(h)
	}
	return "nodes", "no node that may run them has room, or earlier events with their keys are unfinished"
}

// describeWindow says what a window allows, and why that has last changed.
func describeWindow(h *eventspb.Hold) string {
	window, calls := "the queue's window", "calls"
	switch {
	case h.GetOfGroup() && h.GetGroup() == "":
		window = "the window of the calls without a group"
	case h.GetOfGroup():
		window = fmt.Sprintf("the window of the group %q", h.GetGroup())
	case h.GetGroup() != "":
		calls = fmt.Sprintf("calls of the group %q", h.GetGroup())
	}
	text := fmt.Sprintf("%s lets %v run at once", window, h.GetLimit())
	switch h.GetCause() {
	case eventspb.Hold_CAUSE_STARTING:
		return text + ", because it has not measured any calls yet"
	case eventspb.Hold_CAUSE_NO_SLOWER:
		return text + ", and grows as far as the timeout allows, because " + calls + " were no slower when more ran"
	case eventspb.Hold_CAUSE_SLOWER:
		return fmt.Sprintf("%s, because %s took %d ms instead of %d ms when more ran", text, calls, h.GetLatestUs()/1000, h.GetBaseUs()/1000)
	case eventspb.Hold_CAUSE_FAILURES:
		return text + ", because " + calls + " have failed"
	case eventspb.Hold_CAUSE_TIMEOUTS:
		return text + ", because " + calls + " have timed out"
	case eventspb.Hold_CAUSE_PROBING:
		return text + " for a moment, to test whether " + calls + " do better when fewer run"
	}
	return text
}

func (s *Messages) streamStatus(st *eventspb.StreamInfo) wire.StreamStatus {
	kind, _, name, _ := events.Split(st.GetStream())
	out := wire.StreamStatus{
		Kind: string(kind), Name: name, First: st.GetFirst(), Last: st.GetLast(), Bytes: st.GetBytes(), Triggers: map[string]uint64{},
	}
	for _, cursor := range st.GetCursors() {
		_, _, owner := trigger.OwnerOf(s.Control.View(), cursor.GetQueue())
		out.Triggers[owner] = cursor.GetPosition()
	}
	return out
}

// backlogOf returns the internal name of the queue in a backlog path.
func (s *Messages) backlogOf(c *rest.Request) (string, error) {
	return s.findBacklog(c, events.Kind(c.R.PathValue("waiting")), c.R.PathValue("queue"))
}

// findBacklog returns the internal name of a queue in the request's app.
func (s *Messages) findBacklog(c *rest.Request, kind events.Kind, name string) (string, error) {
	if s.Events == nil {
		return "", rest.ErrNoEvents
	}
	if !slices.Contains(queueKinds(), kind) {
		return "", rest.NotFound("the kind of queue must be queue, trigger, async, send or run")
	}
	if queue := ownedQueue(s.Control.View(), rest.AppOf(c.R), kind, name); queue != "" {
		return queue, nil
	}
	// Messages can outlive their function.
	queue := events.Name(kind, string(rest.AppOf(c.R)), events.Plain(name))
	left, err := s.describeQueue(c, queue)
	if err != nil {
		return "", err
	}
	if left == nil {
		return "", rest.NotFound("there is no queue " + string(kind) + "/" + name)
	}
	return queue, nil
}

// ownedQueue returns the internal name of the queue of a source, trigger or function, or "" if that does not exist.
func ownedQueue(view *state.View, app state.AppName, kind events.Kind, name string) string {
	switch kind {
	case events.KindQueue:
		if s := view.Source(state.SourceKey{Kind: state.QueueSource, App: app, Name: name}); s != nil {
			return events.SourceName(s)
		}
	case events.KindTrigger:
		if t := cmp.Or(view.Trigger(app, name), view.BacklogTrigger(app, name)); t != nil {
			return events.TriggerQueue(t)
		}
	default:
		if view.Owner(app, state.FunctionName(name)) != nil {
			return events.Name(kind, string(app), name)
		}
	}
	return ""
}

// browse serves GET …/backlog/{waiting}/{queue}. It lists messages, or dead letters
// with ?dead=true.
func (s *Messages) browse(c *rest.Request) error {
	queue, err := s.backlogOf(c)
	if err != nil {
		return err
	}
	q := c.Query()
	req := &eventspb.BrowseRequest{Queue: queue, Dead: q.Bool("dead"), Group: q.Get("group"), Max: listMax(q), After: q.Uint("after")}
	if q.Err != nil {
		return q.Err
	}
	page, err := s.browseCause(c.R.Context(), req, q.Get("cause"))
	if err != nil {
		return err
	}
	out := wire.StoredEvents{Items: []wire.StoredEvent{}, More: page.GetMore()}
	room := &pageBudget{each: maxListed, all: maxPage}
	for _, m := range page.GetMessages() {
		if room.endsPage() {
			out.More = true
			break
		}
		out.Items = append(out.Items, s.storedOf(c.R.Context(), m, room))
	}
	return c.Reply(http.StatusOK, out)
}

// browseCause is Browse for the messages with one cause, unless that is empty. Only its last page is empty.
func (s *Messages) browseCause(ctx context.Context, req *eventspb.BrowseRequest, cause string) (*eventspb.BrowseResponse, error) {
	for {
		page, err := s.Events.Browse(ctx, req)
		all := page.GetMessages()
		if cause == "" || len(all) == 0 {
			return page, err
		}
		req.After = all[len(all)-1].GetSeq()
		page.Messages = slices.DeleteFunc(all, func(m *eventspb.Stored) bool {
			own, _ := events.CauseOf(m.GetReason())
			return own != cause
		})
		if len(page.GetMessages()) > 0 || !page.GetMore() {
			return page, nil
		}
	}
}

func (s *Messages) storedOf(ctx context.Context, m *eventspb.Stored, room *pageBudget) wire.StoredEvent {
	out := wire.StoredEvent{
		Seq: m.GetSeq(), Attempt: m.GetAttempt(), Reason: m.GetReason(), Node: m.GetNode(),
		State: strings.ToLower(strings.TrimPrefix(m.GetState().String(), "STATE_")), Event: s.eventOf(ctx, m.GetMessage(), room),
	}
	if m.GetNotBeforeUnixMs() > 0 {
		out.NotBefore = time.UnixMilli(m.GetNotBeforeUnixMs()).UTC()
	}
	return out
}
