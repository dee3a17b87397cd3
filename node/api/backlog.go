package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/node/client/wire"
)

// errNoEvents is the answer of a node whose event plane is not open.
var errNoEvents = &requestError{status: http.StatusServiceUnavailable, code: wire.CodeUnavailable, detail: "the event plane is not open on this node"}

// waiting are the kinds of queues in the order in which people are shown them.
func waiting() []events.Kind {
	return []events.Kind{events.KindQueue, events.KindTrigger, events.KindAsync, events.KindSend}
}

// receive serves POST …/receive on a queue.
func (s *Server) receive(c *call) error {
	in := wire.ReceiveRequest{Max: 1}
	if err := c.decode(&in); err != nil {
		return err
	}
	key, err := s.queueOf(c)
	if err != nil {
		return err
	}
	if in.Max < 1 || in.WaitMS < 0 || in.VisibilityTimeoutMS < 0 {
		return badRequest("max must be from 1 on, wait_ms and visibility_timeout_ms not negative")
	}
	ctx, cancel := s.patient(c)
	defer cancel()
	works, err := s.cfg.Events.Lease(ctx, &eventspb.LeaseRequest{
		Queue: key.String(), Max: min(in.Max, defaultListed), WaitMs: min(in.WaitMS, events.WaitMax.Milliseconds()), LeaseMs: in.VisibilityTimeoutMS,
	})
	if err != nil {
		return err
	}
	out := wire.List[wire.Received]{Items: []wire.Received{}}
	// Who works a message off needs its content, so what does not fit any more is given back.
	most := max(maxPage, s.cfg.MaxBody)
	room := &room{each: most, all: most}
	var back []*eventspb.Settle
	for _, w := range works {
		for _, t := range w.Tasks {
			if t.GetMessage().GetBlobBytes() > room.all && len(out.Items) > 0 {
				back = append(back, &eventspb.Settle{Claim: t.GetClaim(), Verdict: eventspb.Verdict_VERDICT_RELEASE})
				continue
			}
			out.Items = append(out.Items, wire.Received{
				Lease: claimText(t.GetClaim()), Attempt: t.GetClaim().GetAttempt(), Until: time.UnixMilli(t.GetUntilUnixMs()).UTC(),
				Reason: t.GetLastReason(), Event: s.eventOf(ctx, t.GetMessage(), room),
			})
		}
	}
	if len(back) > 0 {
		_ = s.cfg.Events.Settle(ctx, back...) // else they come back when their time is over
	}
	return c.reply(http.StatusOK, out)
}

// queueOf is the queue of a path that people receive from.
func (s *Server) queueOf(c *call) (state.SourceKey, error) {
	key := sourceKey(c)
	switch {
	case s.cfg.Events == nil:
		return key, errNoEvents
	case key.Kind != state.QueueSource:
		return key, badRequest("messages are received from queues only")
	case s.cfg.Control.View().Source(key) == nil:
		return key, noSource(key)
	}
	return key, nil
}

// claimText and parseClaim are each other's inverse. The queue is in the path.
func claimText(claim *eventspb.Claim) string {
	return strconv.FormatUint(claim.GetSeq(), 10) + "." + strconv.FormatUint(uint64(claim.GetAttempt()), 10)
}

func parseClaim(queue, text string) (*eventspb.Claim, error) {
	first, second, _ := strings.Cut(text, ".")
	seq, err := strconv.ParseUint(first, 10, 64)
	attempt, bad := strconv.ParseUint(second, 10, 32)
	if err != nil || bad != nil {
		return nil, badRequest(strconv.Quote(text) + " is not a valid lease")
	}
	return &eventspb.Claim{Queue: queue, Seq: seq, Attempt: uint32(attempt)}, nil
}

// settle serves POST …/settle on a queue.
func (s *Server) settle(c *call) error {
	var in wire.SettleRequest
	if err := c.decode(&in); err != nil {
		return err
	}
	key, err := s.queueOf(c)
	if err != nil {
		return err
	}
	verdicts := map[string]eventspb.Verdict{
		"done": eventspb.Verdict_VERDICT_DONE, "retry": eventspb.Verdict_VERDICT_RETRY,
		"release": eventspb.Verdict_VERDICT_RELEASE, "dead": eventspb.Verdict_VERDICT_DEAD,
	}
	now := s.cfg.Clock.Now()
	settles := make([]*eventspb.Settle, len(in.Leases))
	for i, item := range in.Leases {
		claim, err := parseClaim(key.String(), item.Lease)
		if err != nil {
			return err
		}
		settles[i] = &eventspb.Settle{Claim: claim, Verdict: verdicts[item.Verdict], Reason: item.Reason}
		if settles[i].GetVerdict() == 0 {
			return badRequest("verdict " + strconv.Quote(item.Verdict) + " is none of done, retry, release, dead")
		}
		if item.DelayMS > 0 {
			settles[i].NotBeforeUnixMs = now.UnixMilli() + item.DelayMS
		}
	}
	if err := s.cfg.Events.Settle(c.r.Context(), settles...); err != nil {
		return err
	}
	return c.done()
}

// backlog serves GET /v1/apps/{app}/backlog.
func (s *Server) backlog(c *call) error {
	if s.cfg.Events == nil {
		return errNoEvents
	}
	out := wire.Backlog{Queues: []wire.QueueStatus{}, Streams: []wire.StreamStatus{}}
	app := string(appOf(c.r))
	kinds := waiting()
	for _, kind := range state.SourceKinds() {
		if kind != state.QueueSource {
			kinds = append(kinds, events.Kind(kind))
		}
	}
	for _, kind := range kinds {
		found, err := s.cfg.Events.Inspect(c.r.Context(), events.Name(kind, app, ""))
		if err != nil {
			return fmt.Errorf("inspect the backlog: %w", err)
		}
		for _, q := range found.GetQueues() {
			out.Queues = append(out.Queues, queueStatus(q))
		}
		for _, st := range found.GetStreams() {
			out.Streams = append(out.Streams, streamStatus(st))
		}
	}
	return c.reply(http.StatusOK, out)
}

func queueStatus(q *eventspb.QueueInfo) wire.QueueStatus {
	kind, _, name, _ := events.Split(q.GetQueue()) // the plane's own names
	out := wire.QueueStatus{
		Kind: string(kind), Name: name, Ready: q.GetReady(), Delayed: q.GetDelayed(), Leased: q.GetLeased(),
		Dead: q.GetDead(), Bytes: q.GetBytes(),
	}
	if q.GetOldestUnixMs() > 0 {
		out.Oldest = time.UnixMilli(q.GetOldestUnixMs()).UTC()
	}
	return out
}

func streamStatus(st *eventspb.StreamInfo) wire.StreamStatus {
	kind, _, name, _ := events.Split(st.GetStream())
	out := wire.StreamStatus{
		Kind: string(kind), Name: name, First: st.GetFirst(), Last: st.GetLast(), Bytes: st.GetBytes(), Triggers: map[string]uint64{},
	}
	for _, cursor := range st.GetCursors() {
		_, _, trigger, _ := events.Split(cursor.GetQueue())
		out.Triggers[trigger] = cursor.GetPosition()
	}
	return out
}

// backlogOf is the queue of a path below the backlog, whoever it belongs to.
func (s *Server) backlogOf(c *call) (string, error) {
	if s.cfg.Events == nil {
		return "", errNoEvents
	}
	kind, name := events.Kind(c.r.PathValue("waiting")), c.r.PathValue("queue")
	if !slices.Contains(waiting(), kind) {
		return "", notFound("there are no queues of this kind: want queue, trigger, async or send")
	}
	queue := events.Name(kind, string(appOf(c.r)), name)
	if s.belongs(appOf(c.r), kind, name) {
		return queue, nil
	}
	// What it belonged to may be gone, and its messages still there.
	left, err := s.cfg.Events.Inspect(c.r.Context(), queue)
	if err != nil {
		return "", fmt.Errorf("look for the queue %s: %w", queue, err)
	}
	if !slices.ContainsFunc(left.GetQueues(), func(q *eventspb.QueueInfo) bool { return q.GetQueue() == queue }) {
		return "", notFound("there is no queue " + string(kind) + "/" + name)
	}
	return queue, nil
}

// belongs tells whether somebody has a queue: a source, a trigger, or a function.
func (s *Server) belongs(app state.AppName, kind events.Kind, name string) bool {
	view := s.cfg.Control.View()
	switch kind {
	case events.KindQueue:
		return view.Source(state.SourceKey{Kind: state.QueueSource, App: app, Name: name}) != nil
	case events.KindTrigger:
		return view.Trigger(app, name) != nil
	default:
		return view.Function(app, state.FunctionName(name)) != nil
	}
}

// browse serves GET …/backlog/{waiting}/{queue}: messages, or with ?dead=true the dead
// letters.
func (s *Server) browse(c *call) error {
	queue, err := s.backlogOf(c)
	if err != nil {
		return err
	}
	req := &eventspb.BrowseRequest{Queue: queue, Dead: c.r.URL.Query().Get("dead") == "true"}
	if req.Max, err = listMax(c); err != nil {
		return err
	}
	if text := c.r.URL.Query().Get("after"); text != "" {
		if req.After, err = strconv.ParseUint(text, 10, 64); err != nil {
			return badRequest("after is not a place in the queue")
		}
	}
	page, err := s.cfg.Events.Browse(c.r.Context(), req)
	if err != nil {
		return err
	}
	out, room := wire.StoredEvents{Items: []wire.StoredEvent{}, More: page.GetMore()}, &room{each: maxListed, all: maxPage}
	for _, m := range page.GetMessages() {
		out.Items = append(out.Items, s.storedOf(c.r.Context(), m, room))
	}
	return c.reply(http.StatusOK, out)
}

func (s *Server) storedOf(ctx context.Context, m *eventspb.Stored, room *room) wire.StoredEvent {
	out := wire.StoredEvent{
		Seq: m.GetSeq(), Attempt: m.GetAttempt(), Reason: m.GetReason(), Node: m.GetNode(),
		State: strings.ToLower(strings.TrimPrefix(m.GetPlace().String(), "PLACE_")), Event: s.eventOf(ctx, m.GetMessage(), room),
	}
	if m.GetNotBeforeUnixMs() > 0 {
		out.NotBefore = time.UnixMilli(m.GetNotBeforeUnixMs()).UTC()
	}
	return out
}

// purge serves POST …/purge. What is at work stays.
func (s *Server) purge(c *call) error {
	return s.move(c, "purged", func(queue string, in *wire.Selection) *eventspb.Txn {
		return &eventspb.Txn{Purges: []*eventspb.Purge{{Queue: queue, Seqs: in.Seqs, Dead: in.Dead}}}
	})
}

// redrive serves POST …/redrive: dead letters wait again.
func (s *Server) redrive(c *call) error {
	return s.move(c, "redriven", func(queue string, in *wire.Selection) *eventspb.Txn {
		return &eventspb.Txn{Redrives: []*eventspb.Redrive{{Queue: queue, Seqs: in.Seqs}}}
	})
}

// moveStep is how many messages the event plane moves in one transaction at most.
const moveStep = 10_000

// move repeats a transaction until it finds less than it could take. Messages that die
// again at once do not keep it going: they would have to do so by the thousand.
func (s *Server) move(c *call, done string, txn func(queue string, in *wire.Selection) *eventspb.Txn) error {
	var in wire.Selection
	if err := c.decode(&in); err != nil {
		return err
	}
	queue, err := s.backlogOf(c)
	if err != nil {
		return err
	}
	var out wire.Moved
	for {
		result, err := s.cfg.Events.Commit(c.r.Context(), txn(queue, &in))
		if err != nil {
			return err
		}
		out.Moved += result.GetMoved()
		if result.GetMoved() < moveStep || len(in.Seqs) > 0 {
			break
		}
	}
	s.log.Info().Str("queue", queue).Uint64("messages", out.Moved).Str("by", string(c.who.ID)).Msg("messages " + done)
	return c.reply(http.StatusOK, out)
}

// follow has the event plane follow a changed definition; nil is no change. If that fails
// now, trigger.Syncer does it later.
func (s *Server) follow(c *call, txn *eventspb.Txn) {
	if s.cfg.Events == nil || txn == nil {
		return
	}
	if _, err := s.cfg.Events.Commit(c.r.Context(), txn); err != nil {
		s.log.Warn().Err(err).Msg("the event plane follows the definition later")
	}
}
