package plugins

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/internal/capacity"
	"github.com/covey-dev/covey/plugins/frame"
)

// Attributes are name-value pairs that accompany a body.
type Attributes = frame.Attributes

// Stats holds an instance's own measurements of one call.
type Stats = frame.Stats

// MaxDepth is the longest chain of invocations that may lead to a call. A longer chain is
// treated as a loop. AWS Lambda has the same limit.
const MaxDepth = 16

// Call is one invocation, from the API that accepts it to the instance that runs it. Every
// entry point builds it with [NewCall] and then sets the options it supports.
type Call struct {
	// Invoke is the part that the function sees. The platform sets its Attempt, Version,
	// Node and Remaining for each attempt. Add to its Attributes with Assert and Supply.
	frame.Invoke
	// Body is the event. It must not change until the invocation returns.
	Body []byte
	// Input, if set, replaces the Body of an asynchronous call. Only a runtime with the trait LargePayloads takes it.
	Input *Input
	// Proxied marks a client's request to a web app. Its attributes hold the exact headers
	// to send, and the version's timeout limits inactivity instead of the whole call.
	Proxied bool
	// Upload, if set, replaces the Body of a proxied call.
	Upload *Upload

	// Qualifier is a version number, an alias or "$LATEST". Empty means the alias "live".
	Qualifier string
	// Key groups related calls: they get the same version of a weighted alias and, if the
	// version asks for affinity, the same node. It is optional.
	Key string
	// Instance asks for that instance. Session, if not 0, asks for the one that served the last
	// call with that number. If the instance is gone, another one runs the call.
	Instance string
	Session  uint64
	// Caller is the ID of the token, or the name of the function, that made the call.
	Caller string
	// Event is set if the call delivers one. It is nil for a synchronous call.
	Event *Event
	// Backlog marks a nested call that an event has led to. It comes after clients' calls, and waits
	// within its deadline instead of being refused.
	Backlog bool
	// Watched marks the call of a map, which gets more time unless the function's owner has set a timeout.
	Watched bool
	// Deadline is when the caller stops waiting, or zero. It does not shorten a call that has begun:
	// the executor then replaces it with the end of the version's timeout. It is a field because a
	// context with a deadline would cost a timer per call.
	Deadline time.Time
	// Timeout is how long the version may run. It tells a link how long a peer's reply can take.
	Timeout time.Duration
	// WantLogs asks for Result.LogTail.
	WantLogs bool

	// Execution names the execution that a call of a durable function starts. The default is the request ID.
	Execution string
	// Group and Priority are those of an event, or of the calls that such an execution makes. The priority is "high", "low" or "".
	Group, Priority string
	// Detach makes such a call return once the execution has started.
	Detach bool
	// Replay marks an invocation within an execution, which starts no new one.
	Replay bool

	// RunToEnd makes a connection to an instance or a peer treat the end of the context as a disconnect,
	// and not as a cancellation: it tells the handler if it can, and waits for the result.
	RunToEnd bool
	// Worker is the process that Conn.Claim has set aside for the call. It may be nil.
	Worker *Worker

	// Force tells an overloaded node to accept the call anyway.
	Force bool
	// Wait lets the call queue for memory on its entry node after every node has refused it.
	Wait bool
}

// NewCall returns a call of app's function, generating a request ID if id is empty. It
// returns a value so that the caller can keep the call in pooled memory.
func NewCall(id, app, function, contentType string, body []byte) Call {
	if id == "" {
		id = ulid.Make().String()
	}
	return Call{Invoke: frame.Invoke{RequestID: id, App: app, Function: function, ContentType: contentType}, Body: body}
}

// BytesIn returns the size of the payload. Of an Upload, it counts what has been read so far.
func (c *Call) BytesIn() int64 { return int64(len(c.Body)) + c.Input.Bytes() + c.Upload.Count() }

// Assert adds an attribute that Covey vouches for.
func (c *Call) Assert(name asserted.Name, value string) {
	c.Attributes = append(c.Attributes, frame.Attribute{Name: string(name), Value: value})
}

// Supply adds a sender's attributes, in no particular order. It renames those that would pass for Covey's.
func (c *Call) Supply(attributes map[string]string) {
	if len(attributes) == 0 {
		return
	}
	for name, value := range asserted.Escape(attributes, asserted.Reserved) {
		c.Attributes = append(c.Attributes, frame.Attribute{Name: name, Value: value})
	}
}

// Result is the outcome of a Call. The connection to the instance or peer creates it, and
// each layer on the way back adds what it knows. The final recipient must call Release.
type Result struct {
	// Result is the part that the function sets. Its Attributes become HTTP response
	// headers; a name may repeat, as Set-Cookie does.
	frame.Result
	// Body is the output, unless Stream is set. It is valid until Release.
	Body []byte
	// Stream is the output of a function that streams. The call keeps its slot, and its timeout
	// keeps running, until the stream ends or is closed. A *FunctionError or *ExitError from Read
	// says how the function failed. A Conn's stream also has a method Settled() <-chan struct{},
	// which reports when the instance has finished a call whose stream was closed early.
	Stream io.ReadCloser
	// Trailer holds a web app's HTTP trailers once Stream has returned io.EOF.
	Trailer Attributes
	// Window is how many bytes of a proxied call's Stream this node may buffer.
	Window int
	// FunctionError is set by the invocation path when the function itself failed. The layers
	// below it return that failure as an error.
	FunctionError *FunctionError

	// Version, Node and Instance identify what ran the call.
	Version        uint64
	Node, Instance string
	// Execution and ExecutionARN identify the execution that a call of a durable function has started.
	Execution, ExecutionARN string
	// Cold reports that the call waited for an instance to start.
	Cold bool
	// Attempts is how many times the call may have run, not counting Event.Earlier.
	Attempts int
	// Steps break down the call's duration, in order.
	Steps []Step
	// Usage is what the call consumed. For a stream it covers the time until the first byte.
	Usage Usage
	// LogTail is the end of the call's log, if Call.WantLogs was set. An event's call that has failed has it encoded.
	LogTail []byte
	// Load is the load that a peer reported with its result or refusal, or nil.
	Load *capacity.Load

	steps    [4]Step     // backs Steps, so that a warm call does not allocate them
	reply    frame.Reply // owns Body
	release  func()
	released bool
}

// Release closes Stream and frees Body; the other fields stay valid. It may be called more
// than once, and on a nil Result.
func (r *Result) Release() {
	if r == nil || r.released {
		return
	}
	r.released = true
	if r.Stream != nil {
		_ = r.Stream.Close() // the caller no longer wants the output
	}
	r.reply.Release()
	r.Body = nil
	if r.release != nil {
		r.release()
	}
}

// Ran returns the duration of StepRun, or 0.
func (r *Result) Ran() time.Duration {
	for _, s := range slices.Backward(r.Steps) {
		if s.Name == StepRun {
			return s.Took
		}
	}
	return 0
}

// OnRelease makes Release call f, after any function that was registered earlier.
func (r *Result) OnRelease(f func()) {
	if earlier := r.release; earlier != nil {
		r.release = func() { earlier(); f() }
		return
	}
	r.release = f
}

// ReadAll returns the whole output, which is valid until Release. It fails with [ResponseTooLarge]
// if a stream is longer than limit bytes.
func (r *Result) ReadAll(limit int64) ([]byte, error) {
	if r.Stream == nil {
		return r.Body, nil
	}
	body, err := io.ReadAll(io.LimitReader(r.Stream, limit+1))
	if err != nil {
		return nil, fmt.Errorf("read streamed response: %w", err)
	}
	if int64(len(body)) > limit {
		return nil, ResponseTooLarge(limit)
	}
	return body, nil
}

// AddStep appends a step.
func (r *Result) AddStep(name string, took time.Duration) {
	if r.Steps == nil {
		r.Steps = r.steps[:0]
	}
	r.Steps = append(r.Steps, Step{name, took})
}

// Step is one part of an invocation's duration.
type Step struct {
	Name string
	Took time.Duration
}

// The names of steps, in the order in which they are reported.
const (
	StepPlace     = "place"     // choosing a node, including failed attempts
	StepQueue     = "queue"     // waiting for a free slot
	StepFetch     = "fetch"     // fetching and unpacking the code
	StepSpawn     = "spawn"     // creating the process
	StepHandshake = "handshake" // waiting for the process to be ready, excluding StepInit
	StepInit      = "init"      // the function's own initialization
	StepRun       = "run"       // until the result, or the first byte of a stream
	StepHop       = "hop"       // the round trip to another node
)

// Cold reports whether the step is part of a cold start.
func (s Step) Cold() bool {
	return s.Name == StepFetch || s.Name == StepSpawn || s.Name == StepHandshake || s.Name == StepInit
}

// Usage is what one call consumed.
type Usage struct {
	// App, Function, Failed and Cold classify the call for the meter of the node that ran it.
	// They are not sent between nodes.
	App, Function string
	Failed, Cold  bool

	// Billed is the run time, rounded up to a millisecond.
	Billed time.Duration
	// Init is the duration of a cold start. If several calls waited for it, only one is charged.
	Init time.Duration
	// CPU is the CPU time that the instance reported, capped at what the machine could
	// supply.
	CPU time.Duration
	// MemoryLimit and MemoryPeak are in bytes. The peak covers the instance's life so far.
	MemoryLimit int64
	MemoryPeak  int64
	// BytesIn and BytesOut are the sizes of the event and the output.
	BytesIn, BytesOut int64
}

// HostCall is a function's request to its node. The connection identifies the function.
type HostCall struct {
	// HostRequest holds the request id, operation (frame.Op…), target, content type and
	// attributes.
	frame.HostRequest
	// Body is valid until the handler returns.
	Body []byte
	// Depth is the depth of the call that made the request, and Backlog is true if no client waits
	// for that call. The executor sets both.
	Depth   uint8
	Backlog bool
	// Queue is the queue that delivered the call that made the request. The executor sets it, if RequestID
	// names a running call that delivers an event.
	Queue string
	// Group is the group that its submissions inherit, or "". The executor sets it.
	Group string
}

// OpInvoke is the host call that invokes another function of the same app. Package frame has the others.
const OpInvoke = frame.OpInvoke

// HostReply is the response to a HostCall.
type HostReply struct {
	frame.HostResult
	Body []byte
	// Release, if set, is called once Body has been sent.
	Release func()
}
