package covey

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strconv"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/hosting"
)

// Under WebAssembly, each call runs in a fresh module instance. The event arrives on
// stdin, the response goes to stdout and the environment describes the call. Everything
// else uses these host functions, which are documented in plugins/runtime/wasm.

//go:wasmimport covey fail
func hostFail(typ, message string)

//go:wasmimport covey retry_after
func hostRetryAfter(milliseconds int32)

//go:wasmimport covey ask
func hostAsk(request string, payload *byte, payloadLen uint32) uint64

//go:wasmimport covey result
func hostResult(to *byte)

//go:wasmimport covey set_content_type
func hostSetContentType(text string)

//go:wasmimport covey set_status
func hostSetStatus(status uint32)

//go:wasmimport covey set_attribute
func hostSetAttribute(name, value string)

//go:wasmimport covey cancelled
func hostCancelled() uint32

// cancelPollInterval is how often the module checks for cancellation while the handler
// is blocked.
const cancelPollInterval = 5 * time.Millisecond

// runtime is the module's interface to the host.
type runtime struct{}

// exchange holds a call's transport state.
type exchange struct {
	metadataSent bool // content type, status and attributes
}

// serve runs this instance's single call, or only initialises if COVEY_INIT_RUN is
// set.
func serve(run func(*call) ([]byte, error), opts []Option) {
	var o hosting.Options
	for _, opt := range opts {
		opt(&o)
	}
	c := &call{Context: context.Background(), runtime: new(runtime)}
	for _, f := range o.Init {
		exitOn(f(c))
	}
	if os.Getenv("COVEY_INIT_RUN") != "" {
		os.Exit(0)
	}
	var err error
	if c.payload, err = io.ReadAll(os.Stdin); err != nil {
		exitOn(fmt.Errorf("read the event: %w", err))
	}
	c.invocation = invocationFromEnv()
	ctx, cancel := context.WithCancel(context.Background())
	if !c.invocation.Deadline.IsZero() {
		ctx, cancel = context.WithDeadline(ctx, c.invocation.Deadline)
	}
	c.Context = ctx
	go func() {
		for hostCancelled() == 0 {
			time.Sleep(cancelPollInterval)
		}
		cancel()
	}()
	output, err := run(c)
	exitWith(c, err)
	_, err = (*streamWriter)(c).Write(output)
	exitOn(err)
	for _, f := range o.Shutdown {
		f()
	}
	os.Exit(0)
}

// exitOn fails the call and exits if err is not nil. Panics need no handling, because
// the host reads the trace from stderr.
func exitOn(err error) { exitWith(new(call), err) }

// exitWith is exitOn for the error of c's handler.
func exitWith(c *call, err error) {
	if err == nil {
		return
	}
	f := c.failure(err)
	hostFail(f.Type, f.Message)
	if f.Final {
		hostRetryAfter(-1)
	} else if f.RetryAfter > 0 {
		hostRetryAfter(int32(min(f.RetryAfter.Milliseconds(), math.MaxInt32)))
	}
	os.Exit(1)
}

// invocationFromEnv reads the invocation from the environment.
func invocationFromEnv() Invocation {
	number := func(name string) int64 {
		n, _ := strconv.ParseInt(os.Getenv(name), 10, 64)
		return n
	}
	i := Invocation{
		RequestID: os.Getenv("COVEY_REQUEST_ID"), Attempt: int(number("COVEY_ATTEMPT")), App: os.Getenv("COVEY_APP"),
		Function: os.Getenv("COVEY_FUNCTION"), Version: uint64(number("COVEY_VERSION")), Node: os.Getenv("COVEY_NODE"),
		ContentType: os.Getenv("COVEY_CONTENT_TYPE"), Trace: os.Getenv("COVEY_TRACE"), Depth: int(number("COVEY_DEPTH")),
	}
	if ms := number("COVEY_DEADLINE_MS"); ms > 0 {
		i.Deadline = time.UnixMilli(ms)
	}
	if attributes := os.Getenv("COVEY_ATTRIBUTES"); attributes != "" {
		_ = json.Unmarshal([]byte(attributes), &i.Attributes) // the host wrote it
	}
	i.Group = i.Attributes[frame.AttributeGroup]
	return i
}

// streamWriter writes the response.
type streamWriter call

var _ io.Writer = (*streamWriter)(nil)

// Write sends p. The first Write also sends the content type, status and attributes.
func (w *streamWriter) Write(p []byte) (int, error) {
	if !w.metadataSent {
		w.metadataSent = true
		if w.result.ContentType != "" {
			hostSetContentType(w.result.ContentType)
		}
		if w.result.Status != 0 {
			hostSetStatus(uint32(w.result.Status))
		}
		for _, a := range w.result.Attributes {
			hostSetAttribute(a.Name, a.Value)
		}
	}
	n, err := os.Stdout.Write(p)
	if err != nil {
		return n, fmt.Errorf("write output: %w", err)
	}
	return n, nil
}

// hostCall sends a request to the node through the host. It blocks all goroutines.
func (r *runtime) hostCall(_ context.Context, request *frame.HostRequest, payload []byte) (*hostReply, error) {
	head, err := json.Marshal(map[string]any{
		"op": request.Op, "target": request.Target, "contentType": request.ContentType, "attributes": toMap(request.Attributes),
		"timeoutMs": request.Remaining.Milliseconds(),
	})
	if err != nil {
		return nil, fmt.Errorf("encode the request: %w", err)
	}
	n := hostAsk(string(head), bytesOf(payload), uint32(len(payload)))
	body := make([]byte, uint32(n))
	hostResult(bytesOf(body))
	if kind := n >> 32; kind != 0 {
		return nil, parseHostError(body, kind)
	}
	line, body, _ := bytes.Cut(body, []byte("\n"))
	var header struct {
		ContentType string            `json:"contentType"`
		Attributes  map[string]string `json:"attributes"`
	}
	if err := json.Unmarshal(line, &header); err != nil {
		return nil, fmt.Errorf("read reply: %w", err)
	}
	reply := &hostReply{body: body, contentType: header.ContentType}
	for name, value := range header.Attributes {
		reply.attributes = append(reply.attributes, frame.Attribute{Name: name, Value: value})
	}
	return reply, nil
}

// parseHostError decodes the error of a failed host call.
func parseHostError(text []byte, kind uint64) error {
	const notStarted = 2
	var f struct {
		Type      string `json:"errorType"`
		Message   string `json:"errorMessage"`
		Stack     string `json:"stackTrace"`
		Unhandled bool   `json:"unhandled"`
		Platform  bool   `json:"platform"`
	}
	if err := json.Unmarshal(text, &f); err != nil {
		return fmt.Errorf("read error: %w", err)
	}
	err := &Error{Type: f.Type, Message: f.Message, Stack: f.Stack, Unhandled: f.Unhandled, Platform: f.Platform}
	if kind == notStarted {
		return errors.Join(ErrNotStarted, err)
	}
	return err
}

// bytesOf returns the address of b for the host.
func bytesOf(b []byte) *byte {
	if len(b) == 0 {
		return nil
	}
	return &b[0]
}
