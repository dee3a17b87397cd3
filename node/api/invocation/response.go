package invocation

import (
	"context"
	"encoding/base64"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/node/api/proxy"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins"
)

// respond sends the function's result and releases it.
func (in *exchange) respond(resp *plugins.Result) {
	defer resp.Release()
	if resp.FunctionError != nil {
		o := rest.FunctionFailure(resp.FunctionError)
		in.describe(in.w.Header(), resp, -1)
		o.Write(in.w, in.id)
		in.count(o.Status)
		return
	}
	status := in.functionHeaders(resp)
	if resp.Stream != nil {
		rest.Unbuffered(in.w.Header())
		in.describe(in.w.Header(), resp, -1)
		in.w.WriteHeader(status)
		in.stream(resp.Stream)
		in.count(status)
		return
	}
	in.describe(in.w.Header(), resp, in.contentLength(resp.Body, resp.Attributes))
	if h := in.w.Header(); in.route.View == nil && status == http.StatusOK { // only Covey's client reads it
		h[wire.HeaderLength] = h["Content-Length"]
	}
	in.w.WriteHeader(status)
	if len(resp.Body) > 0 && in.r.Method != http.MethodHead {
		_, _ = in.w.Write(resp.Body) // fails only if the client disconnected
	}
	in.count(status)
}

// contentLength returns the length of body. A function may omit the body for HEAD, and
// state its length in a header.
func (in *exchange) contentLength(body []byte, header plugins.Attributes) int {
	if in.r.Method == http.MethodHead && len(body) == 0 {
		for _, a := range header {
			if n, err := strconv.Atoi(a.Value); err == nil && strings.EqualFold(a.Name, "Content-Length") {
				return n
			}
		}
	}
	return len(body)
}

// functionHeaders applies the function's response headers, except reserved ones, and
// returns its status.
func (in *exchange) functionHeaders(resp *plugins.Result) int {
	h := in.w.Header()
	for i, a := range resp.Attributes {
		name := http.CanonicalHeaderKey(a.Name)
		switch {
		case proxy.Reserved(name):
		case resp.Attributes[:i].Get(a.Name) != "":
			h[name] = append(h[name], a.Value)
		default: // the function overrides existing values
			h[name] = []string{a.Value}
		}
	}
	in.confine(h)
	if resp.Status < 200 || resp.Status > 599 {
		return http.StatusOK
	}
	return int(resp.Status)
}

// stream forwards a streamed response chunk by chunk. If the stream fails, it aborts
// the connection so that the client notices the truncation.
func (in *exchange) stream(body io.Reader) {
	flusher, _ := in.w.(http.Flusher)
	if flusher != nil {
		flusher.Flush() // send the header right away
	}
	buf := in.s.Bodies.Get(16 << 10)
	defer in.s.Bodies.Put(buf)
	for {
		n, err := body.Read(buf)
		if n > 0 {
			if _, werr := in.w.Write(buf[:n]); werr != nil {
				return
			}
			if flusher != nil {
				flusher.Flush()
			}
		}
		if err == nil {
			continue
		}
		if err != io.EOF {
			in.count(statusOf(in.r.Context()))
			// net/http aborts the response without logging.
			panic(http.ErrAbortHandler)
		}
		return
	}
}

// statusOf distinguishes a client disconnect from a failed stream.
func statusOf(ctx context.Context) int {
	if ctx.Err() != nil {
		return rest.StatusClientGone
	}
	return http.StatusBadGateway
}

// describe sets the headers that report where the call ran and how long it took. To
// save allocations on every warm call, all values share one string and one array. A
// negative length leaves Content-Length unset.
func (in *exchange) describe(h http.Header, resp *plugins.Result, length int) {
	var ends [3]int
	b := in.sc.text[:0]
	b = in.appendVersion(b, resp)
	ends[0] = len(b)
	b = appendTiming(b, resp.Steps, time.Since(in.begin))
	ends[1] = len(b)
	if length >= 0 {
		b = strconv.AppendInt(b, int64(length), 10)
	}
	ends[2] = len(b)
	in.sc.text = b
	text := string(b)

	values := new([7]string)
	values[0] = in.id
	values[1] = text[:ends[0]]
	values[2] = resp.Node
	values[3] = startKind(resp.Cold)
	values[4] = text[ends[0]:ends[1]]
	h[wire.HeaderRequestID] = values[0:1:1]
	h[wire.HeaderVersion] = values[1:2:2]
	h[wire.HeaderNode] = values[2:3:3]
	h[wire.HeaderStart] = values[3:4:4]
	h["Server-Timing"] = append(values[4:5:5], h["Server-Timing"]...)
	if length >= 0 {
		values[5] = text[ends[1]:ends[2]]
		h["Content-Length"] = values[5:6:6]
	}
	if _, set := h["Content-Type"]; !set {
		values[6] = contentType(resp)
		h["Content-Type"] = values[6:7:7]
	}
	if resp.LogTail != nil {
		h.Set(wire.HeaderLog, base64.StdEncoding.EncodeToString(resp.LogTail))
	}
	if in.s.Drain.Announced() {
		h.Set("Connection", "close")
	}
}

// contentType always returns a type, so that net/http never sniffs a response as HTML.
func contentType(resp *plugins.Result) string {
	if resp.ContentType == "" {
		return "application/octet-stream"
	}
	return resp.ContentType
}

func startKind(cold bool) string {
	if cold {
		return "cold"
	}
	return "warm"
}

// appendVersion appends the text of VersionKey.String without allocating.
func (in *exchange) appendVersion(b []byte, resp *plugins.Result) []byte {
	b = append(b, in.app...)
	b = append(b, '/')
	b = append(b, in.name...)
	b = append(b, ':')
	return strconv.AppendUint(b, resp.Version, 10)
}

// appendTiming writes Server-Timing: each step and the total, in milliseconds.
func appendTiming(b []byte, steps []plugins.Step, total time.Duration) []byte {
	for _, step := range steps {
		b = append(b, step.Name...)
		b = append(b, ";dur="...)
		b = appendMillis(b, step.Took)
		b = append(b, ", "...)
	}
	b = append(b, "total;dur="...)
	return appendMillis(b, total)
}

// appendMillis writes d in milliseconds with three decimals.
func appendMillis(b []byte, d time.Duration) []byte {
	us := max(d.Microseconds(), 0)
	b = strconv.AppendInt(b, us/1000, 10)
	us %= 1000
	return append(b, '.', byte('0'+us/100), byte('0'+us/10%10), byte('0'+us%10))
}
