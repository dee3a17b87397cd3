package inspect

import (
	"context"
	"iter"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/executor/logs"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// tailBytes is how much of a call's log its response can include. The limit is Lambda's.
	tailBytes = 4 << 10
	// tailTimeout bounds reading that much.
	tailTimeout = 2 * time.Second
	// logsTimeout bounds reading another node's lines, unless the caller follows them.
	logsTimeout = 10 * time.Second
)

// Logs merges the lines of all nodes by time or,
// with Follow, yields them as they arrive. It adds a warning line for each node whose
// lines may be missing.
func (in *Inspector) Logs(ctx context.Context, query wire.LogQuery) iter.Seq2[wire.LogLine, error] {
	return func(yield func(wire.LogLine, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		lines := make(chan wire.LogLine)
		var readers sync.WaitGroup
		for _, p := range in.cluster.Peers() {
			readers.Go(func() {
				err := in.readLogs(ctx, p.ID, query, lines)
				if err != nil && ctx.Err() == nil {
					in.cfg.Logger.Debug().Str("peer", string(p.ID)).Err(err).Msg("reading a peer's logs failed")
					send(ctx, lines, in.missingLogs(&p, query))
				}
			})
		}
		var closer sync.WaitGroup
		closer.Go(func() { // returns after the readers, which cancel stops
			readers.Wait()
			close(lines)
		})
		defer closer.Wait()
		defer cancel()
		if query.Follow {
			for line := range lines {
				if !yield(line, nil) {
					return
				}
			}
			return
		}
		for _, line := range merged(lines, query.Tail) {
			if !yield(line, nil) {
				return
			}
		}
	}
}

// missingLogs returns the warning line for a node that did not respond. It has the
// current time, so it sorts last.
func (in *Inspector) missingLogs(p *cluster.Peer, query wire.LogQuery) wire.LogLine {
	return wire.LogLine{
		Time: in.cluster.Clock().Now().UTC(), App: query.App, Function: query.Function, Node: string(p.ID), RequestID: query.RequestID,
		Stream: logs.Platform, Level: "warn", Text: "lines of node " + p.Name + " may be missing: it did not respond",
	}
}

// merged sorts lines by time and keeps the last tail of them. Zero keeps all.
func merged(lines <-chan wire.LogLine, tail int) []wire.LogLine {
	var all []wire.LogLine
	for line := range lines {
		all = append(all, line)
	}
	slices.SortStableFunc(all, func(a, b wire.LogLine) int { return a.Time.Compare(b.Time) })
	if tail > 0 && len(all) > tail {
		all = all[len(all)-tail:]
	}
	return all
}

// readLogs sends one node's lines until there are no more or ctx ends.
func (in *Inspector) readLogs(ctx context.Context, node state.NodeID, query wire.LogQuery, out chan<- wire.LogLine) error {
	if !query.Follow && node != in.cluster.ID() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, logsTimeout)
		defer cancel()
	}
	return in.logs.Read(ctx, node, query, func(line wire.LogLine) error {
		if line.Node = string(node); !send(ctx, out, line) {
			return ctx.Err()
		}
		return nil
	})
}

// ownLogs passes this node's log lines to add, stopping at the first error. If the
// query names no function, it covers all current functions of the app.
func (in *Inspector) ownLogs(ctx context.Context, query wire.LogQuery, add func(wire.LogLine) error) error {
	functions := []string{query.Function}
	if query.Function == "" {
		functions = functions[:0]
		for _, f := range in.cluster.View().Functions(state.AppName(query.App)) {
			functions = append(functions, string(f.Name))
		}
	}
	// Following needs one reader per function, so serialize their calls to add.
	var turns sync.Mutex
	readers, ctx := errgroup.WithContext(ctx)
	if !query.Follow {
		readers.SetLimit(1)
	}
	for _, name := range functions {
		readers.Go(func() error {
			q := logs.Query{
				App: query.App, Function: name, RequestID: query.RequestID, Since: query.Since, Tail: query.Tail, Follow: query.Follow,
				Level: query.Level, Text: query.Text,
			}
			for l, err := range in.cfg.Executor.Logs(ctx, q) {
				if err == nil {
					turns.Lock()
					err = add(wire.LogLine{
						Time: l.Time, App: query.App, Function: name, Version: l.Version,
						Instance: l.Instance, RequestID: l.RequestID, Stream: l.Stream, Level: l.Level, Text: textOf(l),
					})
					turns.Unlock()
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	}
	return readers.Wait()
}

func send(ctx context.Context, out chan<- wire.LogLine, line wire.LogLine) bool {
	select {
	case out <- line:
		return true
	case <-ctx.Done():
		return false
	}
}

// LogTail returns the end of the log of a call that ran here.
func LogTail(exec *executor.Executor, key state.FunctionKey, requestID string) []byte {
	ctx, cancel := context.WithTimeout(context.Background(), tailTimeout)
	defer cancel()
	var tail []byte
	for line, err := range exec.Logs(ctx, logs.Query{App: string(key.App), Function: string(key.Name), RequestID: requestID}) {
		if err != nil {
			break
		}
		tail = append(append(tail, textOf(line)...), '\n')
	}
	return tail[max(0, len(tail)-tailBytes):]
}

// textOf returns a line's message followed by its structured fields.
func textOf(line logs.Line) string {
	if len(line.Fields) == 0 {
		return line.Message
	}
	return line.Message + " " + string(line.Fields)
}
