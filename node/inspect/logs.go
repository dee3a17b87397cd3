package inspect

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
				err := in.readLogs(ctx, &p, query, lines)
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
func (in *Inspector) readLogs(ctx context.Context, p *cluster.Peer, query wire.LogQuery, out chan<- wire.LogLine) error {
	if p.Self {
		return in.readOwnLogs(ctx, query, out)
	}
	if !query.Follow {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, logsTimeout)
		defer cancel()
	}
	conn, err := in.cluster.Conn(ctx, p.ID)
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
	stream, err := nodepb.NewLogsClient(conn).Read(ctx, req, grpc.WaitForReady(p.Alive))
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

func (in *Inspector) readOwnLogs(ctx context.Context, query wire.LogQuery, out chan<- wire.LogLine) error {
	return in.ownLogs(ctx, executor.LogQuery{
		App: query.App, Function: query.Function, RequestID: query.RequestID, Since: query.Since, Tail: query.Tail, Follow: query.Follow,
		Level: query.Level, Text: query.Text,
	}, func(function string, l *executor.LogLine) error {
		line := wire.LogLine{
			Time: l.Time, App: query.App, Function: function, Version: l.Version, Node: string(in.cluster.ID()),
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
func (in *Inspector) ownLogs(ctx context.Context, query executor.LogQuery, add func(function string, l *executor.LogLine) error) error {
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
			q := query
			q.Function = name
			for l, err := range in.cfg.Executor.Logs(ctx, q) {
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

// LogTail returns the end of the log of a call that ran here.
func LogTail(exec *executor.Executor, key state.FunctionKey, requestID string) []byte {
	ctx, cancel := context.WithTimeout(context.Background(), tailTimeout)
	defer cancel()
	var tail []byte
	for line, err := range exec.Logs(ctx, executor.LogQuery{App: string(key.App), Function: string(key.Name), RequestID: requestID}) {
		if err != nil {
			break
		}
		tail = append(append(tail, textOf(line)...), '\n')
	}
	return tail[max(0, len(tail)-tailBytes):]
}

// logServer streams this node's lines to other nodes.
type logServer struct {
	nodepb.UnimplementedLogsServer
	inspector *Inspector
}

// Read implements nodepb.LogsServer.
func (s *logServer) Read(req *nodepb.LogsRequest, stream grpc.ServerStreamingServer[nodepb.LogLine]) error {
	query := executor.LogQuery{
		App: req.GetApp(), Function: req.GetFunction(), RequestID: req.GetRequestId(),
		Tail: int(req.GetTail()), Follow: req.GetFollow(), Level: req.GetLevel(), Text: req.GetText(),
	}
	if since := req.GetSinceUnixNano(); since != 0 {
		query.Since = time.Unix(0, since)
	}
	return s.inspector.ownLogs(stream.Context(), query, func(function string, line *executor.LogLine) error {
		return stream.Send(&nodepb.LogLine{
			TimeUnixNano: line.Time.UnixNano(), App: query.App, Function: function, Version: line.Version,
			Instance: line.Instance, RequestId: line.RequestID, Stream: line.Stream, Level: line.Level, Text: textOf(*line),
		})
	})
}

// textOf returns a line's message followed by its structured fields.
func textOf(line executor.LogLine) string {
	if len(line.Fields) == 0 {
		return line.Message
	}
	return line.Message + " " + string(line.Fields)
}
