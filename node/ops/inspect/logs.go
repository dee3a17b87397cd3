package inspect

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/executor/logs"
	"github.com/covey-dev/covey/internal/printable"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// tailBytes is how much of a call's log its response can include. The limit is Lambda's.
	tailBytes = 4 << 10
	// tailTimeout bounds reading that much.
	tailTimeout = 2 * time.Second
	// tailAge spares it a search of the whole log. No caller waits longer for a response.
	tailAge = 15 * time.Minute
	// logsTimeout is how long another node may send nothing, unless the caller follows its lines.
	logsTimeout = 10 * time.Second
	// maxTailBytes bounds the lines that a query with Tail holds back.
	maxTailBytes = 32 << 20
)

// peerLogQuery is what one node asks of another.
type peerLogQuery struct {
	wire.LogQuery
	// KeepAlive asks for an empty line now and then, so that a long search does not look like a dead node.
	KeepAlive bool
}

// Logs merges the lines of all nodes by time or, with Follow, yields them as they arrive. It adds a
// warning for each node whose lines may be missing, or has deleted some. For a node that is gone,
// it has the last lines of failed calls; see lastlines.go. Its memory is bounded.
func (in *Inspector) Logs(ctx context.Context, query wire.LogQuery) iter.Seq2[wire.LogLine, error] {
	return func(yield func(wire.LogLine, error) bool) {
		view := in.cluster.View()
		kept := sync.OnceValue(func() keptCalls { return in.readKept(ctx, view, query) })
		var sources []logSource
		for _, p := range in.cluster.Peers() {
			sources = append(sources, func(ctx context.Context, add func(wire.LogLine) bool) { in.peerLogs(ctx, &p, query, kept, add) })
		}
		left := lastRemoval(view)
		missed := mayHaveLines(view, query, left)
		if missed && in.cluster.Clock().Now().Sub(left) < dispatch.LastLinesRetention {
			sources = append(sources, func(_ context.Context, add func(wire.LogLine) bool) { in.formerLogs(view, query, kept(), add) })
		}
		lines := combine(ctx, sources, query.Follow)
		if query.Tail > 0 && !query.Follow {
			lines = lastLines(lines, query.Tail)
		}
		found := false
		for line := range lines {
			found = true
			if !yield(line, nil) {
				return
			}
		}
		if missed && !found && ctx.Err() == nil {
			yield(warning(query, left, "no lines were found, but a node left the cluster at this time, and took its logs with it"), nil)
		}
	}
}

// peerLogs passes on a member's lines. If it does not respond, the lines that the cluster has kept take their place.
func (in *Inspector) peerLogs(ctx context.Context, p *cluster.Peer, query wire.LogQuery, kept func() keptCalls, add func(wire.LogLine) bool) {
	responded := false
	err := in.readLogs(ctx, p.ID, query, func(line wire.LogLine) bool {
		responded = true
		return add(line)
	})
	if err == nil || ctx.Err() != nil {
		return
	}
	in.cfg.Logger.Debug().Str("peer", string(p.ID)).Err(err).Msg("reading a peer's logs failed")
	if !responded {
		for _, line := range kept().lines(query, func(node state.NodeID) bool { return node == p.ID }) {
			add(line)
		}
	}
	add(in.missingLogs(p, query))
}

// missingLogs returns the warning line for a node that did not respond. It has the
// current time, so it sorts last.
func (in *Inspector) missingLogs(p *cluster.Peer, query wire.LogQuery) wire.LogLine {
	line := warning(query, in.cluster.Clock().Now(), "lines of node "+p.Name+" may be missing: it did not respond")
	line.Node = string(p.ID)
	return line
}

func warning(query wire.LogQuery, at time.Time, text string) wire.LogLine {
	return wire.LogLine{
		Time: at.UTC(), App: query.App, Function: query.Function, RequestID: query.RequestID, Stream: logs.Platform, Level: "warn", Text: text,
	}
}

// readLogs passes on one node's lines until there are no more or ctx ends.
func (in *Inspector) readLogs(ctx context.Context, node state.NodeID, query wire.LogQuery, add func(wire.LogLine) bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watched := !query.Follow && node != in.cluster.ID()
	silence := time.AfterFunc(logsTimeout, func() {
		if watched {
			cancel()
		}
	})
	defer silence.Stop()
	return in.logs.Read(ctx, node, peerLogQuery{query, watched}, func(line wire.LogLine) error {
		if watched {
			silence.Stop() // a slow reader is not the node's fault
			defer silence.Reset(logsTimeout)
		}
		line.Node = string(node)
		if line.Stream != "" && !add(line) {
			return context.Canceled
		}
		return nil
	})
}

// ownLogs passes this node's log lines to add, stopping at the first error. If the
// query names no function, it covers all current functions of the app.
func (in *Inspector) ownLogs(ctx context.Context, query peerLogQuery, add func(wire.LogLine) error) error {
	functions := []string{query.Function}
	if query.Function == "" {
		functions = functions[:0]
		for _, f := range in.cluster.View().Functions(state.AppName(query.App)) {
			functions = append(functions, string(f.Name))
		}
	}
	var sources []logSource
	for _, name := range functions {
		one := query.LogQuery
		one.Function = name
		sources = append(sources, func(ctx context.Context, add func(wire.LogLine) bool) { in.functionLogs(ctx, one, add) })
	}
	if query.KeepAlive {
		var stop func()
		add, stop = keptAlive(add)
		defer stop()
	}
	for line := range combine(ctx, sources, query.Follow) {
		if err := add(line); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// keptAlive returns a function like add, and sends empty lines until stop is called.
func keptAlive(add func(wire.LogLine) error) (_ func(wire.LogLine) error, stop func()) {
	var turns sync.Mutex
	inTurn := func(line wire.LogLine) error {
		turns.Lock()
		defer turns.Unlock()
		return add(line)
	}
	done := make(chan struct{})
	var sender sync.WaitGroup
	sender.Go(func() {
		for tick := time.Tick(logsTimeout / 4); ; {
			select {
			case <-tick:
				_ = inTurn(wire.LogLine{}) // the next line fails too
			case <-done:
				return
			}
		}
	})
	return inTurn, func() {
		close(done)
		sender.Wait()
	}
}

// functionLogs passes on the lines of one function on this node.
func (in *Inspector) functionLogs(ctx context.Context, query wire.LogQuery, add func(wire.LogLine) bool) {
	stored := storeQuery(query)
	if f := in.cluster.View().Owner(state.AppName(query.App), state.FunctionName(query.Function)); f != nil && string(f.Name) != query.Function {
		stored.Function = string(f.Name)
		stored.Task = query.Function
	}
	if begins := in.cfg.Executor.LogBeginning(query.App, stored.Function); reachesBefore(query, begins) {
		const text = "the log on node %s begins here; older lines were dropped to stay within its --function-logs"
		if !add(warning(query, begins, fmt.Sprintf(text, in.cfg.Name))) {
			return
		}
	}
	for l, err := range in.cfg.Executor.Logs(ctx, stored) {
		line := lineToWire(query.App, query.Function, l)
		if err != nil {
			in.cfg.Logger.Warn().Str("function", query.App+"/"+query.Function).Err(err).Msg("cannot read function log")
			line = warning(query, in.cluster.Clock().Now(), "lines of node "+in.cfg.Name+" may be missing: it cannot read them; see its own log")
		}
		if !add(line) {
			return
		}
	}
}

func storeQuery(q wire.LogQuery) logs.Query {
	return logs.Query{
		App: q.App, Function: q.Function, RequestID: q.RequestID, Since: q.Since, Until: q.Until,
		Tail: q.Tail, Follow: q.Follow, Level: q.Level, Text: q.Text,
	}
}

func lineToWire(app, function string, l logs.Line) wire.LogLine {
	return wire.LogLine{
		Time: l.Time, App: app, Function: function, Version: l.Version,
		Task: l.Task, Instance: l.Instance, RequestID: l.RequestID, Stream: l.Stream, Level: l.Level, Text: textOf(l),
	}
}

// reachesBefore reports whether a query may have matched lines from before a log's beginning, which is zero if it is complete.
func reachesBefore(query wire.LogQuery, begins time.Time) bool {
	if id, err := ulid.ParseStrict(query.RequestID); err == nil && id.Timestamp().After(begins) {
		return false
	}
	onlyLatest := query.Follow && query.Tail > 0
	return query.Since.Before(begins) && !onlyLatest
}

// LogTail returns the end of the log of a call that has just run here.
func LogTail(exec *executor.Executor, key state.FunctionKey, requestID string, now time.Time) []byte {
	since := now.Add(-tailAge)
	ctx, cancel := context.WithTimeout(context.Background(), tailTimeout)
	defer cancel()
	var tail []byte
	for line, err := range exec.Logs(ctx, logs.Query{App: string(key.App), Function: string(key.Name), RequestID: requestID, Since: since}) {
		if err != nil {
			break
		}
		tail = append(append(tail, textOf(line)...), '\n')
	}
	return tail[max(0, len(tail)-tailBytes):]
}

// textOf returns a line's message without colors, followed by its structured fields.
func textOf(line logs.Line) string {
	if len(line.Fields) == 0 {
		return printable.WithoutColors(line.Message)
	}
	return printable.WithoutColors(line.Message) + " " + string(line.Fields)
}
