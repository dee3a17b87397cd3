package inspect

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/executor/logs"
	"github.com/covey-dev/covey/node/client/wire"
)

// Logs stay on their node. Only the last lines of an event's failed call travel with its outcome, and
// commit with its dead letter. This file encodes them, and reads them once their node is gone.

const (
	// keptLines and keptBytes bound what is kept of one call, and keptLineBytes of one line. JSON can
	// make a line six times as long, and the peer link carries 8 KiB.
	keptLines, keptBytes, keptLineBytes = 20, 7 << 10, 1 << 10
	// keptWindow is how much of a function's log is searched for them. Every failed attempt pays for that.
	keptWindow = 512 << 10
	// maxKeptCalls bounds the calls that one query reads.
	maxKeptCalls = 2000
	// keptTimeout bounds that read, because logs must work without a quorum.
	keptTimeout = 2 * time.Second
)

// keptCall is the stored end of one call's log.
type keptCall struct {
	Function state.FunctionName `json:"function"`
	// Created tells the function from a later one with its name.
	Created   time.Time    `json:"created"`
	RequestID string       `json:"request_id"`
	Node      state.NodeID `json:"node"`
	NodeName  string       `json:"node_name"`
	Lines     []logs.Line  `json:"lines"`
}

// LastLines encodes the end of the log of a call that has just failed here. It returns nil if there is none.
func (in *Inspector) LastLines(key state.FunctionKey, requestID string) []byte {
	f := in.cluster.View().StoredFunction(key)
	if f == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), tailTimeout)
	defer cancel()
	call := keptCall{Function: key.Name, Created: f.Created, RequestID: requestID, Node: in.cluster.ID(), NodeName: in.cfg.Name}
	query := logs.Query{App: string(key.App), Function: string(key.Name), RequestID: requestID, Tail: keptLines, Window: keptWindow}
	for line, err := range in.cfg.Executor.Logs(ctx, query) {
		if err != nil {
			break
		}
		call.Lines = append(call.Lines, line)
	}
	return call.encode()
}

// encode shortens long lines, and then drops the oldest until the rest fit into keptBytes.
func (c keptCall) encode() []byte {
	for i, line := range c.Lines {
		text := textOf(line)
		if len(text) > keptLineBytes { // languages differ in which end of a stack trace names the error
			text = strings.ToValidUTF8(text[:keptLineBytes/2]+" … "+text[len(text)-keptLineBytes/2:], "")
		}
		c.Lines[i] = logs.Line{Task: line.Task, Time: line.Time, Version: line.Version, Instance: line.Instance, Stream: line.Stream, Level: line.Level, Message: text}
	}
	for ; len(c.Lines) > 0; c.Lines = c.Lines[1:] {
		if encoded, err := json.Marshal(c); err == nil && len(encoded) <= keptBytes {
			return encoded
		}
	}
	return nil
}

// keptCalls is what the cluster has kept for a query. incomplete says why some may be missing.
type keptCalls struct {
	calls      []keptCall
	incomplete string
}

// readKept returns the kept calls of the functions that a query covers.
func (in *Inspector) readKept(ctx context.Context, view *state.View, query wire.LogQuery) (kept keptCalls) {
	ctx, cancel := context.WithTimeout(ctx, keptTimeout)
	defer cancel()
	read := 0
	for _, prefix := range keptPrefixes(view, query) {
		req := &eventspb.RangeRequest{Keyspace: dispatch.LastLinesKeyspace(query.App), Prefix: prefix}
		for more := true; more; {
			if read >= maxKeptCalls {
				kept.incomplete = "too many calls have failed; select one with --request-id"
				return kept
			}
			req.Max = int32(maxKeptCalls - read)
			page, err := in.cfg.Events.Range(ctx, req)
			if err != nil {
				kept.incomplete = "the event store did not respond"
				return kept
			}
			for _, item := range page.GetItems() {
				req.After = item.GetKey()
				var call keptCall
				if json.Unmarshal(item.GetValue(), &call) != nil {
					continue
				}
				f := view.StoredFunction(state.FunctionKey{App: state.AppName(query.App), Name: call.Function})
				if f != nil && f.Created.Equal(call.Created) {
					kept.calls = append(kept.calls, call)
				}
			}
			read += len(page.GetItems())
			more = page.GetMore()
		}
	}
	return kept
}

// keptPrefixes returns the prefixes of the keys that a query may match.
func keptPrefixes(view *state.View, query wire.LogQuery) (prefixes []string) {
	switch {
	case query.RequestID != "":
		for _, f := range functionsOf(view, query) {
			for _, name := range namesOf(f, query) {
				prefixes = append(prefixes, dispatch.LastLinesKey(name, query.RequestID))
			}
		}
		return prefixes
	case query.Function != "":
		for _, f := range functionsOf(view, query) {
			for _, name := range namesOf(f, query) {
				prefixes = append(prefixes, name+"/")
			}
		}
		return prefixes
	}
	return []string{""}
}

// functionsOf returns the functions that a query covers.
func functionsOf(view *state.View, query wire.LogQuery) []*state.Function {
	return slices.DeleteFunc(slices.Clone(view.StoredFunctions(state.AppName(query.App))), func(f *state.Function) bool {
		return len(namesOf(f, query)) == 0
	})
}

// namesOf returns those names of a function and its tasks that a query covers.
func namesOf(f *state.Function, query wire.LogQuery) []string {
	names := []string{string(f.Name)}
	for _, entry := range f.LiveEntries() {
		if entry.Name() != f.Name {
			names = append(names, string(entry.Name()))
		}
	}
	if query.Function == "" || query.Function == string(f.Name) {
		return names
	}
	return slices.DeleteFunc(names, func(name string) bool { return name != query.Function })
}

// lines returns the kept lines of some nodes that match a query, oldest first.
func (k keptCalls) lines(query wire.LogQuery, from func(state.NodeID) bool) (lines []wire.LogLine) {
	filter := storeQuery(query)
	for _, call := range k.calls {
		for _, l := range call.Lines {
			l.RequestID = call.RequestID
			if from(call.Node) && filter.Match(&l) {
				line := lineToWire(query.App, string(call.Function), l)
				line.Node = string(call.Node)
				lines = append(lines, line)
			}
		}
	}
	slices.SortStableFunc(lines, func(a, b wire.LogLine) int { return a.Time.Compare(b.Time) })
	if query.Tail > 0 {
		return lines[max(len(lines)-query.Tail, 0):]
	}
	return lines
}

// formerLogs passes on the kept lines of the nodes that are no longer members, after a warning.
func (in *Inspector) formerLogs(view *state.View, query wire.LogQuery, kept keptCalls, add func(wire.LogLine) bool) {
	lines := kept.lines(query, func(node state.NodeID) bool { return view.Member(node) == nil })
	if len(lines) > 0 {
		first := slices.IndexFunc(kept.calls, func(c keptCall) bool { return string(c.Node) == lines[0].Node })
		text := fmt.Sprintf("node %s has left the cluster; only the last lines of failed calls outlive a node", kept.calls[first].NodeName)
		add(warning(query, lines[0].Time, text))
	}
	for _, line := range lines {
		add(line)
	}
	if kept.incomplete != "" {
		add(warning(query, in.cluster.Clock().Now(), "lines of nodes that have left the cluster may be missing: "+kept.incomplete))
	}
}

// lastRemoval returns when a node last left the cluster, or the zero time. Only the audit log remembers ephemeral nodes.
func lastRemoval(view *state.View) (last time.Time) {
	if departures := view.Audit(func(r *clusterpb.AuditRecord) bool { return r.GetAction() == state.AuditDepart }); len(departures) > 0 {
		last = time.UnixMilli(departures[0].GetTimeUnixMs())
	}
	for _, t := range view.Tombstones() {
		if t.Removed.After(last) {
			last = t.Removed
		}
	}
	return last
}

// mayHaveLines reports whether a node that left at the given time may have had lines for a query.
func mayHaveLines(view *state.View, query wire.LogQuery, left time.Time) bool {
	existed := slices.ContainsFunc(functionsOf(view, query), func(f *state.Function) bool { return f.Created.Before(left) })
	return existed && reachesBefore(query, left)
}
