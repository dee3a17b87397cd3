package client

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// maxLine bounds one line of a log stream.
const maxLine = 1 << 20

// Drain starts or stops draining a node.
func (c *Client) Drain(ctx context.Context, node string, on bool) error {
	return c.fetch(ctx, http.MethodPost, "/v1/nodes/"+url.PathEscape(node)+"/drain", wire.DrainRequest{On: on}, nil, true)
}

// Usage returns metered usage.
func (c *Client) Usage(ctx context.Context, query wire.UsageQuery) (*wire.UsageReport, error) {
	values := url.Values{}
	setString(values, "app", query.App)
	setString(values, "function", query.Function)
	setTime(values, "since", query.Since)
	setTime(values, "until", query.Until)
	return get[wire.UsageReport](ctx, c, withQuery("/v1/usage", values))
}

// Explain returns the record of an invocation.
func (c *Client) Explain(ctx context.Context, requestID string) (*wire.Record, error) {
	return c.ExplainIn(ctx, "", requestID)
}

// ExplainIn is Explain for one app, in case another has used the same request ID.
func (c *Client) ExplainIn(ctx context.Context, app, requestID string) (*wire.Record, error) {
	values := url.Values{}
	setString(values, "app", app)
	return get[wire.Record](ctx, c, withQuery("/v1/explain/"+url.PathEscape(requestID), values))
}

// Logs yields function log lines. With Follow it continues until ctx is done. If the
// stream breaks it yields an error and stops; the caller can resume from the time of
// the last line.
func (c *Client) Logs(ctx context.Context, query wire.LogQuery) iter.Seq2[wire.LogLine, error] {
	return c.LogsWith(ctx, query, json.Unmarshal)
}

// LogsWith is [Client.Logs] with another JSON decoder. Decoding takes most of the time for a long log.
func (c *Client) LogsWith(ctx context.Context, query wire.LogQuery, unmarshal func([]byte, any) error) iter.Seq2[wire.LogLine, error] {
	return lines[wire.LogLine](ctx, c, logsPath(query), maxLine, unmarshal)
}

// maxTop bounds one report of Top, which has a row for each node and version.
const maxTop = 64 << 20

// Top yields one activity report per interval, until ctx is done or Count is reached.
// If the stream breaks it yields an error and stops.
func (c *Client) Top(ctx context.Context, query wire.TopQuery) iter.Seq2[wire.Top, error] {
	values := url.Values{}
	if query.Interval > 0 {
		values.Set("interval", query.Interval.String())
	}
	setCount(values, "count", query.Count)
	return lines[wire.Top](ctx, c, withQuery("/v1/top", values), maxTop, json.Unmarshal)
}

// lines decodes a stream of newline-delimited JSON.
func lines[T any](ctx context.Context, c *Client, path string, limit int, unmarshal func([]byte, any) error) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		stopped := false
		var none T
		req := &request{method: http.MethodGet, path: path, idempotent: true}
		err := c.do(ctx, req, func(resp *http.Response) error {
			if resp.StatusCode != http.StatusOK {
				return &callerError{err: readProblem(resp, resp.Request.URL.Host)}
			}
			scan := bufio.NewScanner(resp.Body)
			scan.Buffer(make([]byte, 64<<10), limit)
			for scan.Scan() {
				if len(scan.Bytes()) == 0 {
					continue // keepalive
				}
				var line T
				if err := unmarshal(scan.Bytes(), &line); err != nil {
					return &callerError{err: fmt.Errorf("decode line: %w", err)}
				}
				if !yield(line, nil) {
					stopped = true
					return nil
				}
			}
			if err := scan.Err(); err != nil {
				// A retry would duplicate lines.
				return &callerError{err: fmt.Errorf("read stream: %w", err)}
			}
			return nil
		})
		if err != nil && !stopped && ctx.Err() == nil {
			yield(none, err)
		}
	}
}

// Backup writes a backup of the cluster to w: state and code at one index.
// Sealed values can be restored only with the identity of one of the age recipients. Without
// recipients, warning says what a restore would lose.
//
// A proxy can hide that the download was cut, so check the result with `covey backup verify`.
func (c *Client) Backup(ctx context.Context, w io.Writer, recipients ...string) (warning string, err error) {
	header, err := c.copyTo(ctx, w, "/v1/backup?"+url.Values{"recipient": recipients}.Encode())
	return header.Get(wire.HeaderWarning), err
}

// BackupWithoutSecrets is [Client.Backup] without recipients. The backup records that its owner accepts the loss.
func (c *Client) BackupWithoutSecrets(ctx context.Context, w io.Writer) error {
	_, err := c.copyWith(ctx, w, "/v1/backup?", http.Header{wire.HeaderConfirm: {"true"}})
	return err
}

// Profile writes a pprof profile of a node's daemon to w. kind is cpu, heap, allocs or goroutine.
// A CPU profile blocks for length, which is at most a minute.
func (c *Client) Profile(ctx context.Context, node, kind string, length time.Duration, w io.Writer) error {
	query := url.Values{"profile": {kind}, "wait": {length.String()}}
	_, err := c.copyTo(ctx, w, withQuery("/v1/nodes/"+url.PathEscape(node)+"/profile", query))
	return err
}

// copyTo writes the body of a GET to w.
func (c *Client) copyTo(ctx context.Context, w io.Writer, path string) (header http.Header, err error) {
	return c.copyWith(ctx, w, path, nil)
}

func (c *Client) copyWith(ctx context.Context, w io.Writer, path string, sent http.Header) (header http.Header, err error) {
	req := &request{method: http.MethodGet, path: path, header: sent, idempotent: true}
	err = c.do(ctx, req, func(resp *http.Response) error {
		header = resp.Header
		if resp.StatusCode/100 != 2 {
			return readProblem(resp, resp.Request.URL.Host)
		}
		if _, err := download(w, resp); errors.Is(err, io.ErrUnexpectedEOF) {
			return &callerError{err: fmt.Errorf("%s interrupted the download (%w); look for request %s in that node's log", resp.Request.URL.Host, err, req.id)}
		} else if err != nil {
			return &callerError{err: fmt.Errorf("download: %w", err)}
		}
		return nil
	})
	return header, err
}

// History returns the calls, errors and latencies of up to the last day.
func (c *Client) History(ctx context.Context, query wire.HistoryQuery) (*wire.History, error) {
	values := url.Values{"step": {query.Step.String()}, "total": {strconv.FormatBool(query.Total)}}
	setString(values, "app", query.App)
	setString(values, "function", query.Function)
	setTime(values, "since", query.Since)
	return get[wire.History](ctx, c, withQuery("/v1/history", values))
}

// CallProblems lists what makes calls fail now, in one app or in all that the token sees if app is empty.
func (c *Client) CallProblems(ctx context.Context, app string) ([]wire.Alert, error) {
	values := url.Values{}
	setString(values, "app", app)
	return list[wire.Alert](ctx, c, withQuery("/v1/call-problems", values))
}

// Requests returns the HTTP requests among the calls that the nodes still remember.
func (c *Client) Requests(ctx context.Context, query wire.RequestQuery) (*wire.Requests, error) {
	values := url.Values{}
	setString(values, "app", query.App)
	setString(values, "function", query.Function)
	setString(values, "status", query.Status)
	setString(values, "path", query.Path)
	setTime(values, "since", query.Since)
	return gather(cmp.Or(query.Limit, defaultLimit), func(marker string, size int) (*wire.Requests, error) {
		setString(values, "marker", cmp.Or(marker, query.Marker))
		setCount(values, "limit", size)
		return get[wire.Requests](ctx, c, withQuery("/v1/requests", values))
	}, func(earlier, page *wire.Requests) {
		page.Items = append(earlier.Items, page.Items...)
		page.Missing = slices.Compact(slices.Sorted(slices.Values(append(earlier.Missing, page.Missing...))))
	})
}

// logsPath returns the path and query of a log request.
func logsPath(query wire.LogQuery) string {
	app := cmp.Or(query.App, "default")
	path := "/v1/apps/" + url.PathEscape(app) + "/logs"
	if query.Function != "" {
		path = functionPath(app, query.Function, "logs")
	}
	values := url.Values{}
	setString(values, "request", query.RequestID)
	setString(values, "level", query.Level)
	setString(values, "contains", query.Text)
	setTime(values, "since", query.Since)
	setTime(values, "until", query.Until)
	setCount(values, "tail", query.Tail)
	if query.Follow {
		values.Set("follow", "true")
	}
	return withQuery(path, values)
}

func withQuery(path string, values url.Values) string {
	if len(values) == 0 {
		return path
	}
	return path + "?" + values.Encode()
}

func setString(values interface{ Set(key, value string) }, key, value string) {
	if value != "" {
		values.Set(key, value)
	}
}

func setTime(values url.Values, key string, t time.Time) {
	if !t.IsZero() {
		values.Set(key, t.UTC().Format(time.RFC3339Nano))
	}
}

// removalOutage is how long RemoveNode goes on after it has begun, while the cluster is unavailable.
const removalOutage = 2 * time.Minute

// RemoveNode drains a node, moves its data and votes, and then deletes it. It blocks until that is
// done, and reports each step to progress, which may be nil. It is safe to interrupt and repeat.
// If the node is down, it returns [ErrConflict] rather than lose data, unless force is set.
func (c *Client) RemoveNode(ctx context.Context, node string, force bool, progress func(wire.Removal)) error {
	return c.removeNode(ctx, node, "?force="+strconv.FormatBool(force), progress)
}

// ExpelNode is [Client.RemoveNode] for a node that cannot be trusted. It waits for neither its calls nor its data.
func (c *Client) ExpelNode(ctx context.Context, node string, progress func(wire.Removal)) error {
	return c.removeNode(ctx, node, "?now=true", progress)
}

func (c *Client) removeNode(ctx context.Context, node, query string, progress func(wire.Removal)) error {
	for answered, begun := (time.Time{}), false; ; {
		var out wire.Removal
		err := c.fetch(ctx, http.MethodDelete, "/v1/nodes/"+url.PathEscape(node)+query+"&begun="+strconv.FormatBool(begun), nil, &out, true)
		switch {
		case err == nil:
			node = out.ID
			answered = time.Now()
			begun = out.Begun
			if progress != nil {
				progress(out)
			}
			if out.Done {
				return nil
			}
		case time.Since(answered) > removalOutage || !errors.Is(err, ErrUnavailable) && !errors.Is(err, ErrTimeout):
			return err
		}
		if !sleep(ctx, 100*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// FreeShares gives the shares of maxConcurrency that a node has to other nodes at once, and returns their functions
// as APP/NAME. It fails with [ErrConflict] if the node is up. If it is only cut off, the functions may exceed their limits.
func (c *Client) FreeShares(ctx context.Context, node string) ([]string, error) {
	var out wire.List[string]
	err := c.fetch(ctx, http.MethodPost, "/v1/nodes/"+url.PathEscape(node)+"/free-shares", nil, &out, true)
	return out.Items, err
}
