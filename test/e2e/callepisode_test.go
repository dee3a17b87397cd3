package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/callmodel"
	"github.com/covey-dev/covey/test/e2e/ledger"
)

const (
	// An episode has episodeClients, which each take episodeSteps at the same time. The model takes 31 selections.
	episodeClients, episodeSteps = 3, 9
	// episodeTimeout bounds the wait for the end of an episode's calls.
	episodeTimeout = 3 * time.Minute
)

// episode makes random requests about a few calls, and records them for the model. The seed
// decides the calls, each client's choices and the handlers' scripts, but not how they interleave.
type episode struct {
	run     *modelRun
	number  int
	options [callmodel.MaxCalls + 1]*callmodel.Options
	// requests has the submissions. Each has the IDs of its calls, and can be repeated.
	requests [][]callmodel.ID
	// elected and unfinished are set when play returns.
	elected    bool
	unfinished error

	mu         sync.Mutex // guards the rest
	records    []callmodel.Record
	submitted  int
	runs       int
	selections callmodel.ID
}

func anyOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func newEpisode(m *modelRun, number int) *episode {
	e := &episode{run: m, number: number}
	r := e.random(0)
	// Each episode leans towards some options, so that its few calls meet.
	orderKeys := anyOf(r, []string{""}, []string{e.name("o")}, []string{"", e.name("o"), e.name("p")})
	keys := anyOf(r, []string{""}, []string{e.name("k")}, []string{"", e.name("k"), e.name("l")})
	uniqueKeys := anyOf(r, []string{""}, []string{""}, []string{"", e.name("u"), e.name("u")})
	followed := anyOf(r, []string{""}, []string{""}, []string{"", "", e.name("g")})
	for id := callmodel.ID(1); id <= callmodel.MaxCalls; id++ {
		o := &callmodel.Options{Group: e.group(r), OrderKey: anyOf(r, orderKeys...), Dedup: anyOf(r, keys...), Parked: r.IntN(7) == 0}
		o.Replace = o.Dedup != "" && r.IntN(2) == 0
		if o.After = anyOf(r, followed...); o.After != "" {
			o.OrderKey = "" // a call of its group could wait behind it for ever
		} else if !o.Replace {
			o.Unique = anyOf(r, uniqueKeys...)
		}
		e.options[id] = o
		if last := len(e.requests) - 1; last >= 0 && r.IntN(3) == 0 {
			e.requests[last] = append(e.requests[last], id)
		} else {
			e.requests = append(e.requests, []callmodel.ID{id})
		}
	}
	return e
}

func (e *episode) random(stream int) *rand.Rand {
	return rand.New(rand.NewPCG(e.run.seed, uint64(e.number+1)<<32|uint64(stream)))
}

func (e *episode) callee() string            { return modelCallees[e.number%len(modelCallees)] }
func (e *episode) name(suffix any) string    { return fmt.Sprintf("e%d-%v", e.number, suffix) }
func (e *episode) group(r *rand.Rand) string { return e.name(anyOf(r, "g", "g", "h")) }

func parseCallID(text string) (episode int, id callmodel.ID) {
	_, _ = fmt.Sscanf(text, "e%d-%d", &episode, &id) // "" is the ID 0
	return episode, id
}

// callID returns the ID of one of the episode's calls. The model rejects that of another episode's.
func (e *episode) callID(text string) callmodel.ID {
	number, id := parseCallID(text)
	if text != "" && number != e.number {
		return callmodel.MaxCalls + 1
	}
	return id
}

func (e *episode) newScript() *ledger.Script {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.runs++
	r := e.random(100 + e.runs)
	return &ledger.Script{
		Run: e.runs, Fail: r.IntN(2) == 0, Final: r.IntN(3) == 0,
		// The longest hold lets the node learn of a cancellation.
		Hold: anyOf[time.Duration](r, 0, 0, 20, 200, 600, 2500) * time.Millisecond, Linger: anyOf[time.Duration](r, 0, 150) * time.Millisecond,
	}
}

func (e *episode) record(r callmodel.Record) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.records = append(e.records, r)
}

func (e *episode) play() {
	elections := e.run.elections()
	var clients sync.WaitGroup
	for i := range episodeClients {
		clients.Go(func() {
			r := e.random(1 + i)
			for range episodeSteps {
				e.step(r)
				time.Sleep(anyOf[time.Duration](r, 0, 0, 10, 100, 400) * time.Millisecond) // sleeps so that requests meet calls at every stage
			}
		})
	}
	clients.Wait()
	e.unfinished = e.finish(e.random(1 + episodeClients))
	e.elected = e.run.elections() != elections
}

func (e *episode) step(r *rand.Rand) {
	action := anyOf(r, "submit", "submit", "submit", "submit", "repeat", "cancel", "cancel", "cancel all", "redrive", "redrive", "read", "read", "read", "count", "count")
	wait := anyOf(r, "0s", "0s", "500ms")
	e.mu.Lock()
	request := r.IntN(max(e.submitted, 1))
	if e.submitted == 0 || action == "submit" && e.submitted < len(e.requests) {
		action, request = "submit", e.submitted
		e.submitted++
	} else if action == "submit" {
		action = "read"
	}
	e.selections++
	selection := callmodel.Selection{Request: e.selections, Redrive: action == "redrive", Group: e.group(r)}
	e.mu.Unlock()
	id := anyOf(r, e.requests[request]...)
	if r.IntN(4) == 0 {
		selection.Call, selection.Group = id, ""
	}
	switch action {
	case "submit", "repeat":
		e.submit(r, request)
	case "cancel":
		e.cancel(r, id)
	case "cancel all", "redrive":
		e.affect(r, selection)
	case "read":
		e.read(r, id, wait)
	case "count":
		e.count(r, e.group(r), wait)
	}
}

// finish cancels the parked calls, and reads every final status and count.
func (e *episode) finish(r *rand.Rand) error {
	for start := time.Now(); time.Since(start) < episodeTimeout; {
		ended := true
		for id := callmodel.ID(1); id <= callmodel.MaxCalls; id++ {
			status, answered := e.read(r, id, "0s")
			live := status == callmodel.Waiting || status == callmodel.Running
			if live && e.options[id].Parked {
				e.cancel(r, id)
			}
			ended = ended && answered && !live
		}
		counted := e.count(r, e.name("g"), "2s") && e.count(r, e.name("h"), "2s")
		if ended && counted {
			return nil
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return fmt.Errorf("its calls have not ended within %v: %q", episodeTimeout, e.records)
}

// history returns the records, with the faults that they have met. Nothing else may use the episode any more.
func (e *episode) history() callmodel.History {
	first, last := int64(callmodel.Unanswered), int64(0)
	for _, r := range e.records {
		first, last = min(first, r.Start), max(last, r.Start)
	}
	faulty := map[string]bool{}
	for _, o := range e.run.outages {
		if o.start < last && first < o.end {
			faulty[o.node] = true
		}
	}
	for _, r := range e.records {
		switch event := r.Events[0].(type) {
		case callmodel.Begin:
			event.Faulty = faulty[r.Note]
			r.Events[0] = event
		case callmodel.Return:
			event.Faulty = faulty[r.Note]
			r.Events[0] = event
		}
	}
	return callmodel.History{Records: e.records, Disturbed: len(faulty) > 0 || e.elected}
}

// send makes one request to a random node, and never repeats one that may have arrived. It decodes a successful response into out.
// The record is unanswered unless the status is 2xx or 404.
func (e *episode) send(r *rand.Rand, method, path string, header http.Header, in, out any) (_ callmodel.Record, found bool) {
	nodes := e.run.nodes
	at := r.IntN(len(nodes))
	if rarely := r.IntN(20) == 0; nodes[at] == e.run.down.Load() && !rarely {
		at = (at + 1) % len(nodes)
	}
	record := callmodel.Record{Start: e.run.counter.Add(1), End: callmodel.Unanswered}
	status, body, err := e.exchange(method, "http://"+nodes[at].api+"/v1/apps/default/"+path, header, in)
	if errors.Is(err, syscall.ECONNREFUSED) { // the node is dead, and has not got the request
		at = (at + 1) % len(nodes)
		status, body, err = e.exchange(method, "http://"+nodes[at].api+"/v1/apps/default/"+path, header, in)
	}
	record.Note = nodes[at].name
	switch {
	case err != nil:
	case status == http.StatusNotFound, status == http.StatusNoContent:
	case status < http.StatusMultipleChoices:
		err = json.Unmarshal(body, out)
	default:
		err = fmt.Errorf("%d %s", status, bytes.TrimSpace(body))
	}
	if err == nil {
		record.End = e.run.counter.Add(1)
		return record, status != http.StatusNotFound
	}
	if status > 0 && status < http.StatusInternalServerError {
		e.run.t.Errorf("%s %s: %v", method, path, err)
	}
	record.Note += ": " + err.Error()
	time.Sleep(time.Second) // sleeps because each unanswered request doubles the model's search
	return record, false
}

func (e *episode) exchange(method, url string, header http.Header, in any) (status int, response []byte, _ error) {
	var body io.Reader
	if in != nil {
		text, _ := json.Marshal(in)                // the wire's types encode
		body = io.NopCloser(bytes.NewReader(text)) // the transport cannot repeat such a request
	}
	req, err := http.NewRequest(method, url, body)
	if err != nil {
		return 0, nil, err
	}
	if header != nil {
		req.Header = header
	}
	req.Header.Set("Authorization", "Bearer "+e.run.token)
	req.Header.Set("Content-Type", "application/json")
	resp, err := e.run.http.Do(req)
	if err != nil {
		return 0, nil, errors.Unwrap(err)
	}
	defer resp.Body.Close()
	if response, err = io.ReadAll(resp.Body); err != nil {
		return 0, nil, err
	}
	return resp.StatusCode, response, nil
}

func (e *episode) submit(r *rand.Rand, request int) {
	order := ledger.Order{Op: ledger.OpObey, Address: e.run.handlers}
	payload, _ := json.Marshal(order) // it has only strings and numbers
	ids, same := e.requests[request], e.random(50+request)
	in := wire.Submissions{Key: e.name(fmt.Sprint("r", request))}
	for _, id := range ids {
		o := e.options[id]
		options := wire.CallOptions{
			Group: o.Group, OrderKey: o.OrderKey, Dedup: o.Dedup, Replace: o.Replace, Unique: o.Unique, After: o.After,
			Priority: anyOf(same, wire.PriorityHigh, wire.PriorityNormal, wire.PriorityLow), DelayMS: anyOf[int64](same, 0, 0, 0, 300),
		}
		if o.Parked {
			options.DelayMS = (24 * time.Hour).Milliseconds()
		}
		in.Calls = append(in.Calls, wire.Submission{ID: e.name(id), Body: payload, CallOptions: options})
	}

	var record callmodel.Record
	var found bool
	answers := map[string]wire.Accepted{}
	if call := in.Calls[0]; len(ids) == 1 && same.IntN(4) > 0 {
		var out wire.Accepted
		record, found = e.send(r, http.MethodPost, "functions/"+e.callee()+"/invocations", headersOf(call), order, &out)
		answers[call.ID] = out
	} else {
		var out wire.Submitted
		record, found = e.send(r, http.MethodPost, "functions/"+e.callee()+"/submissions", nil, in, &out)
		for _, call := range in.Calls {
			answers[call.ID] = wire.Accepted{ID: call.ID}
		}
		for _, d := range out.Duplicates {
			answers[d.ID] = wire.Accepted{ID: d.Original, Duplicate: true}
		}
		found = found && len(out.Refused) == 0
	}
	if !found && record.End != callmodel.Unanswered {
		e.run.t.Errorf("the submission %s was refused", in.Key)
	}
	for i, id := range ids {
		answer := answers[e.name(id)]
		record.Events = append(record.Events, callmodel.Submit{Call: id, Options: e.options[id], Got: e.callID(answer.ID), Duplicate: answer.Duplicate, More: i < len(ids)-1})
	}
	e.record(record)
}

func headersOf(call wire.Submission) http.Header {
	header := http.Header{}
	for name, value := range map[string]string{
		wire.HeaderAsync: "true", wire.HeaderRequestID: call.ID, wire.HeaderGroup: call.Group, wire.HeaderPriority: call.Priority, wire.HeaderOrderKey: call.OrderKey,
		wire.HeaderIdempotencyKey: call.Dedup, wire.HeaderReplace: fmt.Sprint(call.Replace), wire.HeaderDelay: fmt.Sprint(call.DelayMS),
		wire.HeaderUnique: call.Unique, wire.HeaderAfter: call.After,
	} {
		if !slices.Contains([]string{"", "false", "0"}, value) {
			header.Set(name, value)
		}
	}
	return header
}

func (e *episode) cancel(r *rand.Rand, id callmodel.ID) {
	record, found := e.send(r, http.MethodDelete, "invocations/"+e.name(id), nil, nil, nil)
	record.Events = []callmodel.Event{callmodel.Cancel{Call: id, Got: found}}
	e.record(record)
}

func (e *episode) affect(r *rand.Rand, s callmodel.Selection) {
	path, in := "invocations/cancel", wire.Selector{Group: s.Group}
	if s.Redrive {
		path = "invocations/redrive"
	}
	if s.Call != 0 {
		in.ID = e.name(s.Call)
	}
	var out wire.Affected
	record, _ := e.send(r, http.MethodPost, path, nil, in, &out)
	record.Events = []callmodel.Event{s, callmodel.Affect{Selection: s, Got: out.Affected}}
	e.record(record)
}

func (e *episode) read(r *rand.Rand, id callmodel.ID, wait string) (_ callmodel.Status, answered bool) {
	var out wire.Invocation
	record, _ := e.send(r, http.MethodGet, "invocations/"+e.name(id)+"?response=true&wait="+wait, nil, nil, &out)
	if record.End == callmodel.Unanswered {
		return 0, false
	}
	read := callmodel.Read{Call: id, Cancelling: out.Cancelling, ReplacedBy: e.callID(out.ReplacedBy)}
	for s := range callmodel.Cancelled + 1 {
		if s.String() == out.Status {
			read.Status = s
		}
	}
	result := string(bytes.TrimSpace(out.Response))
	if read.Status == callmodel.Failed {
		var failure struct{ ErrorMessage string }
		_ = json.Unmarshal(out.Error, &failure) // a call that has lost its instance has no error of its own
		result = failure.ErrorMessage
	}
	run, _ := strconv.Atoi(result) // 0 unless a handler has returned it
	read.Result = callmodel.Run(run)
	record.Events, record.Note = []callmodel.Event{read}, record.Note+" "+out.Reason
	e.record(record)
	return read.Status, true
}

func (e *episode) count(r *rand.Rand, group, wait string) (answered bool) {
	var out wire.Group
	record, _ := e.send(r, http.MethodGet, "groups/"+group+"?wait="+wait, nil, nil, &out)
	if record.End == callmodel.Unanswered {
		return false
	}
	// The model has no absent calls, so it rejects a total that is not the sum.
	others := int(out.Total - out.Waiting - out.Running - out.Succeeded - out.Failed - out.Cancelled)
	got := callmodel.Counts{others, int(out.Waiting), int(out.Running), int(out.Succeeded), int(out.Failed), int(out.Cancelled)}
	record.Events = []callmodel.Event{callmodel.Count{Group: group, Got: got}}
	e.record(record)
	return true
}
