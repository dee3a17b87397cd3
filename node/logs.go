package node

import (
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/nodepb"
)

// tailBytes is how much of a call's log its response can include. The limit is
// Lambda's.
const tailBytes = 4 << 10

// Logs implements management.Operations. It merges the lines of all nodes by time or,
// with Follow, yields them as they arrive. It adds a warning line for each node whose
// lines may be missing.
func (o operations) Logs(ctx context.Context, query wire.LogQuery) iter.Seq2[wire.LogLine, error] {
	return func(yield func(wire.LogLine, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		lines := make(chan wire.LogLine)
		var readers sync.WaitGroup
		for _, p := range o.node.cluster.Peers() {
			readers.Go(func() {
				err := o.node.readLogs(ctx, &p, query, lines)
				if err != nil && ctx.Err() == nil {
					o.node.log.Debug().Str("peer", string(p.ID)).Err(err).Msg("reading a peer's logs failed")
					send(ctx, lines, o.node.missingLogs(&p, query))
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
func (n *Node) missingLogs(p *cluster.Peer, query wire.LogQuery) wire.LogLine {
	return wire.LogLine{
		Time: n.cfg.Clock.Now().UTC(), App: query.App, Function: query.Function, Node: string(p.ID), RequestID: query.RequestID,
		Stream: executor.StreamPlatform, Level: "warn", Text: "lines of node " + p.Name + " may be missing: it did not respond",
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
func (n *Node) readLogs(ctx context.Context, p *cluster.Peer, query wire.LogQuery, out chan<- wire.LogLine) error {
	if p.Self {
		return n.readOwnLogs(ctx, query, out)
	}
	if !query.Follow {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 5*askTimeout)
		defer cancel()
	}
	conn, err := n.cluster.Conn(ctx, p.ID)
	if err != nil {
		return err
	}
	req := &nodepb.LogsRequest{
		App: query.App, Function: query.Function, RequestId: query.RequestID, Tail: int32(query.Tail), Follow: query.Follow,
		Level: query.Level, Text: query.Text,
	}
	if !query.Since.IsZero() {
		req.SinceUnixNano = query.Since.UnixNano()
	}
	// The connection to a node that has just returned may still be in backoff.
	stream, err := nodepb.NewQueryClient(conn).Logs(ctx, req, grpc.WaitForReady(p.Alive))
	if err != nil {
		return err
	}
	for {
		l, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		line := wire.LogLine{
			Time: time.Unix(0, l.GetTimeUnixNano()), App: l.GetApp(), Function: l.GetFunction(), Version: l.GetVersion(),
			Node: string(p.ID), Instance: l.GetInstance(), RequestID: l.GetRequestId(), Stream: l.GetStream(), Level: l.GetLevel(), Text: l.GetText(),
		}
		if !send(ctx, out, line) {
			return ctx.Err()
		}
	}
}

func (n *Node) readOwnLogs(ctx context.Context, query wire.LogQuery, out chan<- wire.LogLine) error {
	return n.ownLogs(ctx, executor.LogQuery{
		App: query.App, Function: query.Function, RequestID: query.RequestID, Since: query.Since, Tail: query.Tail, Follow: query.Follow,
		Level: query.Level, Text: query.Text,
	}, func(function string, l *executor.LogLine) error {
		line := wire.LogLine{
			Time: l.Time, App: query.App, Function: function, Version: l.Version, Node: string(n.cluster.ID()),
			Instance: l.Instance, RequestID: l.RequestID, Stream: l.Stream, Level: l.Level, Text: textOf(*l),
		}
		if !send(ctx, out, line) {
			return ctx.Err()
		}
		return nil
	})
}

// ownLogs passes this node's log lines to add, stopping at the first error. If the
// query names no function, it covers all current functions of the app.
func (n *Node) ownLogs(ctx context.Context, query executor.LogQuery, add func(function string, l *executor.LogLine) error) error {
	functions := []string{query.Function}
	if query.Function == "" {
		functions = functions[:0]
		for _, f := range n.cluster.View().Functions(state.AppName(query.App)) {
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
			q := query
			q.Function = name
			for l, err := range n.exec.Logs(ctx, q) {
				if err == nil {
					turns.Lock()
					err = add(name, &l)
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

// logTail returns the end of the log of a call that ran here.
func (n *Node) logTail(key state.FunctionKey, requestID string) []byte {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	var tail []byte
	for line, err := range n.exec.Logs(ctx, executor.LogQuery{App: string(key.App), Function: string(key.Name), RequestID: requestID}) {
		if err != nil {
			break
		}
		tail = append(append(tail, textOf(line)...), '\n')
	}
	return tail[max(0, len(tail)-tailBytes):]
}
