package frame

import (
	"fmt"
	"math"
	"time"
)

// AttributeJob tells the exec runtime that a call is a job.
const AttributeJob = "covey-job"

// Invoke is the head of an INVOKE frame. It holds a call's metadata.
type Invoke struct {
	RequestID string
	// Attempt starts at 1.
	Attempt uint32
	// Remaining is the time left until the caller's deadline when the frame was written; zero means none.
	Remaining time.Duration

	App, Function string
	Version       uint64
	// Node is the id of the node that runs the call.
	Node        string
	ContentType string
	// Trace is a W3C traceparent, or empty.
	Trace string
	// Depth is the nesting depth of function-to-function calls.
	Depth      uint8
	Attributes Attributes
	// LargeOutput means that an output above the node's MaxBody should be streamed instead of refused.
	LargeOutput bool
	// InputFile, if set, replaces the body. It is the path of a read-only file, which exists until the call ends.
	InputFile string
	// Postponements is how often the call has run before and asked for a delay that used no attempt.
	Postponements uint32
	// LastAttempt means that an error from the handler is not retried, unless it asks for such a delay.
	LastAttempt bool
	// Task is the entry to call, if the function has tasks.
	Task string
}

var _ Appender = (*Invoke)(nil)

// AppendTo appends the encoded message.
func (m *Invoke) AppendTo(b []byte) []byte {
	b = AppendString(b, m.RequestID)
	b = AppendUint(b, uint64(m.Attempt))
	b = AppendDuration(b, m.Remaining)
	b = AppendString(b, m.App)
	b = AppendString(b, m.Function)
	b = AppendUint(b, m.Version)
	b = AppendString(b, m.Node)
	b = AppendString(b, m.ContentType)
	b = AppendString(b, m.Trace)
	b = AppendUint(b, uint64(m.Depth))
	b = AppendAttributes(b, m.Attributes)
	hasRuns := m.Postponements > 0 || m.LastAttempt || m.Task != ""
	if m.LargeOutput || m.InputFile != "" || hasRuns {
		b = AppendString(appendBool(b, m.LargeOutput), m.InputFile)
	}
	if hasRuns {
		b = appendBool(AppendUint(b, uint64(m.Postponements)), m.LastAttempt)
	}
	if m.Task != "" {
		b = AppendString(b, m.Task)
	}
	return b
}

// Parse decodes head into m. The strings do not share memory with head.
func (m *Invoke) Parse(head []byte) error {
	d := NewDecoder(head)
	return m.ParseFrom(&d)
}

// ParseFrom decodes m from the end of an enclosing message.
func (m *Invoke) ParseFrom(d *Decoder) error {
	m.RequestID = d.String()
	m.Attempt = d.uint32()
	m.Remaining = d.Duration()
	m.App = d.String()
	m.Function = d.String()
	m.Version = d.Uint()
	m.Node = d.String()
	m.ContentType = d.String()
	m.Trace = d.String()
	m.Depth = uint8(min(d.Uint(), math.MaxUint8))
	m.Attributes = d.Attributes()
	m.LargeOutput = d.Uint() != 0
	m.InputFile = d.String()
	m.Postponements = d.uint32()
	m.LastAttempt = d.Uint() != 0
	m.Task = d.String()
	return d.Err()
}

// Stats holds an instance's own measurements of one call.
type Stats struct {
	// Run is the time spent in the handler.
	Run time.Duration
	// Init is the initialisation time. It is set only for an instance's first call.
	Init time.Duration
	// CPU is the process's CPU time during the call, including that of concurrent
	// calls.
	CPU time.Duration
	// PeakMemory is the process's peak RSS in bytes, or zero if unknown.
	PeakMemory uint64
}

// Result is the head of a RESULT frame.
type Result struct {
	ContentType string
	// Status is the status for HTTP callers. If it is zero, the node chooses.
	Status     uint16
	Attributes Attributes
	Stats      Stats
}

var _ Appender = (*Result)(nil)

// AppendTo appends the encoded message.
func (m *Result) AppendTo(b []byte) []byte {
	b = AppendString(b, m.ContentType)
	b = AppendUint(b, uint64(m.Status))
	b = AppendAttributes(b, m.Attributes)
	b = AppendDuration(b, m.Stats.Run)
	b = AppendDuration(b, m.Stats.Init)
	b = AppendDuration(b, m.Stats.CPU)
	return AppendUint(b, m.Stats.PeakMemory)
}

// Parse decodes head into m. The strings do not share memory with head.
func (m *Result) Parse(head []byte) error {
	d := NewDecoder(head)
	return m.ParseFrom(&d)
}

// ParseFrom decodes m from the end of an enclosing message.
func (m *Result) ParseFrom(d *Decoder) error {
	m.ContentType = d.String()
	m.Status = uint16(min(d.Uint(), math.MaxUint16))
	m.Attributes = d.Attributes()
	m.Stats = Stats{Run: d.Duration(), Init: d.Duration(), CPU: d.Duration(), PeakMemory: d.Uint()}
	return d.Err()
}

// WorkerExit is the body of an EXIT frame.
type WorkerExit struct {
	// Worker counts the connections that the node has passed to the instance, from 1.
	Worker uint64
	// Code is the exit status, unless Signal is not zero.
	Code, Signal uint8
}

// Parse decodes body into m.
func (m *WorkerExit) Parse(body []byte) error {
	d := NewDecoder(body)
	*m = WorkerExit{Worker: d.Uint(), Code: uint8(d.Uint()), Signal: uint8(d.Uint())}
	return d.Err()
}

// FailureKind identifies the source of a failure.
type FailureKind uint8

const (
	// KindFunction is an error that the handler returned.
	KindFunction FailureKind = iota
	// KindUnhandled is a panic in the handler.
	KindUnhandled
	// KindInit is a failed initialisation.
	KindInit
	// KindPlatform is a failure of the platform rather than the function.
	KindPlatform
)

// Failure is the body of an ERROR frame. It implements error so that a stream's Read
// can return it.
type Failure struct {
	Kind FailureKind
	// Type is a short stable name that a caller can branch on, such as "ValidationError".
	Type    string
	Message string
	// Stack is empty unless the function panicked or supplied one.
	Stack string
	// ExitCode is not 0 if a process exited: its status, or 128 plus the signal that killed it.
	ExitCode int
	// Final means that an event or an asynchronous call must not be retried.
	Final bool
	// RetryAfter, if not 0, replaces the backoff before its next attempt. It is sent in milliseconds.
	RetryAfter time.Duration
}

var _ Appender = (*Failure)(nil)

// Error returns the type and the message.
func (m *Failure) Error() string {
	if m.Type == "" {
		return m.Message
	}
	return m.Type + ": " + m.Message
}

// maxStack keeps a failure within one frame, even with a very deep stack trace.
const maxStack = 64 << 10

// AppendTo appends the encoded message, truncating each string to 64 KiB.
func (m *Failure) AppendTo(b []byte) []byte {
	b = AppendUint(b, uint64(m.Kind))
	b = AppendString(b, cut(m.Type))
	b = AppendString(b, cut(m.Message))
	b = AppendString(b, cut(m.Stack))
	advice := m.Final || m.RetryAfter > 0
	if m.ExitCode > 0 || advice {
		b = AppendUint(b, uint64(max(m.ExitCode, 0)))
	}
	if advice {
		var final uint64
		if m.Final {
			final = 1
		}
		b = AppendUint(b, final)
		b = AppendUint(b, uint64(math.Ceil(float64(max(m.RetryAfter, 0))/float64(time.Millisecond))))
	}
	return b
}

// Parse decodes body into m.
func (m *Failure) Parse(body []byte) error {
	d := NewDecoder(body)
	m.Kind = FailureKind(min(d.Uint(), uint64(KindPlatform)))
	m.Type = d.String()
	m.Message = d.String()
	m.Stack = d.String()
	m.ExitCode = int(min(d.Uint(), math.MaxInt32))
	m.Final = d.Uint() != 0
	m.RetryAfter = time.Duration(min(d.Uint(), math.MaxInt32)) * time.Millisecond
	return d.Err()
}

func cut(s string) string { return s[:min(len(s), maxStack)] }

// Refusal is the body of a REFUSED frame. It means that the call did not start.
type Refusal struct {
	// Code is "busy", "draining", "too_large", or a stable name defined by a higher
	// layer.
	Code    string
	Message string
	// RetryAfter is the suggested retry delay, or zero.
	RetryAfter time.Duration
}

// Refusal codes used by Session.
const (
	RefusedBusy     = "busy"
	RefusedDraining = "draining"
	RefusedTooLarge = "too_large"
)

var _ Appender = (*Refusal)(nil)

// Error returns the code and the message.
func (m *Refusal) Error() string { return "refused (" + m.Code + "): " + m.Message }

// Unwrap returns [ErrNotStarted].
func (m *Refusal) Unwrap() error { return ErrNotStarted }

// AppendTo appends the encoded message.
func (m *Refusal) AppendTo(b []byte) []byte {
	return AppendDuration(AppendString(AppendString(b, m.Code), cut(m.Message)), m.RetryAfter)
}

// Parse decodes body into m.
func (m *Refusal) Parse(body []byte) error {
	d := NewDecoder(body)
	m.Code = d.String()
	m.Message = d.String()
	m.RetryAfter = d.Duration()
	return d.Err()
}

// Greeting is the head of a HELLO frame.
type Greeting struct {
	// MinVersion and MaxVersion bound the protocol versions that the sender supports.
	MinVersion, MaxVersion uint32
	// Window is the initial credit, in bytes, for streams that the sender reads.
	Window uint32
	// MaxBody is the largest body that the sender accepts, or zero if unspecified.
	MaxBody uint64
	// Agent names the sender's software, such as "covey-sdk-go/1".
	Agent      string
	Attributes Attributes
}

// An instance that cannot receive descriptors sets this Greeting attribute to disable
// bulk connections.
const (
	BulkAttribute = "bulk"
	NoBulk        = "0"
)

// InputAttribute is in the Greeting of an instance that takes payloads by reference, with the value "1". Any
// other would ignore the reference, and run the call with an empty body.
const InputAttribute = "input"

var _ Appender = (*Greeting)(nil)

// AppendTo appends the encoded message.
func (m *Greeting) AppendTo(b []byte) []byte {
	b = AppendUint(b, uint64(m.MinVersion))
	b = AppendUint(b, uint64(m.MaxVersion))
	b = AppendUint(b, uint64(m.Window))
	b = AppendUint(b, m.MaxBody)
	b = AppendString(b, m.Agent)
	return AppendAttributes(b, m.Attributes)
}

// Parse decodes head into m.
func (m *Greeting) Parse(head []byte) error {
	d := NewDecoder(head)
	m.MinVersion = d.uint32()
	m.MaxVersion = d.uint32()
	m.Window = d.uint32()
	m.MaxBody = d.Uint()
	m.Agent = d.String()
	m.Attributes = d.Attributes()
	return d.Err()
}

// Negotiate returns the highest protocol version that both sides support. Its error
// wraps [ErrProtocol].
func (m *Greeting) Negotiate() (uint32, error) {
	if m.MinVersion > ProtocolVersion || m.MaxVersion < ProtocolVersion {
		return 0, fmt.Errorf("%w: %s speaks versions %d to %d, this side %d", ErrProtocol, m.Agent, m.MinVersion, m.MaxVersion, ProtocolVersion)
	}
	return ProtocolVersion, nil
}

// HostRequest is the head of a HOSTCALL frame, a request from a function to its node.
// The node identifies the function by its connection, never by the message.
type HostRequest struct {
	// RequestID is the invocation on whose behalf the call is made.
	RequestID string
	// Op is the operation, such as "invoke".
	Op string
	// Target is what the operation acts on, such as a function's name.
	Target      string
	ContentType string
	// Remaining is the time until the caller's deadline; zero means none.
	Remaining  time.Duration
	Attributes Attributes
}

var _ Appender = (*HostRequest)(nil)

// AppendTo appends the encoded message.
func (m *HostRequest) AppendTo(b []byte) []byte {
	b = AppendString(b, m.RequestID)
	b = AppendString(b, m.Op)
	b = AppendString(b, m.Target)
	b = AppendString(b, m.ContentType)
	b = AppendDuration(b, m.Remaining)
	return AppendAttributes(b, m.Attributes)
}

// Parse decodes head into m.
func (m *HostRequest) Parse(head []byte) error {
	d := NewDecoder(head)
	m.RequestID = d.String()
	m.Op = d.String()
	m.Target = d.String()
	m.ContentType = d.String()
	m.Remaining = d.Duration()
	m.Attributes = d.Attributes()
	return d.Err()
}

// HostResult is the head of a HOSTREPLY frame.
type HostResult struct {
	ContentType string
	Attributes  Attributes
}

var _ Appender = (*HostResult)(nil)

// AppendTo appends the encoded message.
func (m *HostResult) AppendTo(b []byte) []byte {
	return AppendAttributes(AppendString(b, m.ContentType), m.Attributes)
}

// Parse decodes head into m.
func (m *HostResult) Parse(head []byte) error {
	d := NewDecoder(head)
	m.ContentType = d.String()
	m.Attributes = d.Attributes()
	return d.Err()
}

func (d *Decoder) uint32() uint32 { return uint32(min(d.Uint(), math.MaxUint32)) }

// EnvProvidedDir is the variable that names the directory of packages that the cluster
// provides, if any. It is laid out like a Lambda layer.
const EnvProvidedDir = "COVEY_PROVIDED_DIR"

// Setup is the body of a SETUP frame. It assigns a function and its limits to a waiting
// runtime process.
type Setup struct {
	App, Function string
	Version       uint64
	// Handler is the entry point within Code. Its syntax and default depend on the
	// runtime.
	Handler string
	// Code is the read-only code directory, as the process sees it.
	Code string
	// Cache is a directory for artifacts derived from Code. It is writable only while
	// Preparing, and is "" if nothing was prepared.
	Cache string
	// Memory is the instance's limit in bytes, zero for none.
	Memory uint64
	// Timeout is the maximum duration of a call.
	Timeout time.Duration
	// Concurrency is the maximum number of concurrent calls, at least 1.
	Concurrency uint32
	// Preparing tells the process to fill Cache and exit with status 0, without sending
	// READY.
	Preparing bool
	// Env is the function's whole environment.
	Env Attributes
	// Preload tells the process to load the function once, and fork its workers afterwards.
	// Concurrency is then at least 2.
	Preload bool
}

var _ Appender = (*Setup)(nil)

// AppendTo appends the encoded message.
func (m *Setup) AppendTo(b []byte) []byte {
	b = AppendString(b, m.App)
	b = AppendString(b, m.Function)
	b = AppendUint(b, m.Version)
	b = AppendString(b, m.Handler)
	b = AppendString(b, m.Code)
	b = AppendString(b, m.Cache)
	b = AppendUint(b, m.Memory)
	b = AppendDuration(b, m.Timeout)
	b = AppendUint(b, uint64(m.Concurrency))
	b = appendBool(b, m.Preparing)
	b = AppendAttributes(b, m.Env)
	return appendBool(b, m.Preload)
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return AppendUint(b, 1)
	}
	return AppendUint(b, 0)
}

// Parse decodes body into m.
func (m *Setup) Parse(body []byte) error {
	d := NewDecoder(body)
	m.App = d.String()
	m.Function = d.String()
	m.Version = d.Uint()
	m.Handler = d.String()
	m.Code = d.String()
	m.Cache = d.String()
	m.Memory = d.Uint()
	m.Timeout = d.Duration()
	m.Concurrency = max(d.uint32(), 1)
	m.Preparing = d.Uint() != 0
	m.Env = d.Attributes()
	m.Preload = d.Uint() != 0
	return d.Err()
}
