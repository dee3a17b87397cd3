// Package program defines the protocol between the conformance suite and the program
// under test. It is a separate package so that the program does not link the host.
package program

// The environment of the program under test.
const (
	// EnvInit makes the program's initialisation fail: with an error (InitError), a panic (InitPanic), or by
	// exiting (InitExit).
	EnvInit = "CONFORMANCE_INIT"
	// EnvStream makes the program stream its output.
	EnvStream = "CONFORMANCE_STREAM"
)

// ArgRuntime makes the Go program act as a runtime and wait for SETUP.
const ArgRuntime = "runtime"

// Values of EnvInit.
const (
	InitError = "error"
	InitPanic = "panic"
	InitExit  = "exit"
)

// The operations of the program under test.
const (
	// OpEcho returns {"data": Data}.
	OpEcho = "echo"
	// OpContext returns a [Seen].
	OpContext = "context"
	// OpError fails with an error of type Type and message Data.
	OpError = "error"
	// OpErrorOn returns an error only on the node whose ID is Data. Only the Go program has it.
	OpErrorOn = "error-on"
	// OpPanic panics (raises, throws) with Data.
	OpPanic = "panic"
	// OpExit exits the process with status N.
	OpExit = "exit"
	// OpHang never returns and ignores cancellation.
	OpHang = "hang"
	// OpWait blocks until the call is cancelled and increments a counter.
	OpWait = "wait"
	// OpCancelled returns OpWait's counter as {"n": …}.
	OpCancelled = "cancelled"
	// OpHash returns the length and SHA-256 of Data as {"n": …, "data": hex}.
	OpHash = "hash"
	// OpProduce returns a JSON string of N bytes, including the quotes.
	OpProduce = "produce"
	// OpStream writes the N lines "line 0", "line 1", … one at a time, each with a
	// newline and with its number padded to 200 digits. It then fails like OpError if Type is set.
	OpStream = "stream"
	// OpMeet blocks until N such calls are running concurrently in one instance.
	OpMeet = "meet"
	// OpLog logs Data with the runtime's logger at level "info".
	OpLog = "log"
	// OpEnv returns the environment variable named Data as {"data": …}.
	OpEnv = "env"
	// OpInvoke invokes the function Type with the payload Data. It returns {"data":
	// output} or propagates the error.
	OpInvoke = "invoke"
	// OpSend sends Data as text to the queue Type, with type "placed", key "nest", the
	// attribute colour=brown and a delay of 1.5 s. It returns {"data": id}.
	OpSend = "send"
	// OpSubmit invokes the function Type asynchronously, with Data as text and the
	// dedup id "once". It returns {"data": id}.
	OpSubmit = "submit"
	// OpCount adds N to the number at key Data in table Type, which defaults to 0. It
	// retries on conflict and returns the sum as {"n": …}.
	OpCount = "count"
	// OpCollect reads and deletes the objects with prefix Data in bucket Type. It
	// returns their concatenated contents as {"data": …}.
	OpCollect = "collect"
	// OpAllocate allocates and touches N bytes, and returns {"n": N}.
	OpAllocate = "allocate"
)

// Input is the payload of every call, as JSON.
type Input struct {
	Op   string `json:"op"`
	Type string `json:"type,omitempty"`
	Data string `json:"data,omitempty"`
	N    int    `json:"n,omitempty"`
}

// Output is the JSON result of most operations.
type Output struct {
	Data string `json:"data,omitempty"`
	N    int    `json:"n,omitempty"`
}

// Seen is the call metadata that a handler received.
type Seen struct {
	RequestID   string            `json:"request_id"`
	App         string            `json:"app"`
	Function    string            `json:"function"`
	Version     uint64            `json:"version"`
	Attempt     int               `json:"attempt"`
	Node        string            `json:"node"`
	Trace       string            `json:"trace"`
	ContentType string            `json:"content_type"`
	Attributes  map[string]string `json:"attributes"`
	// RemainingMS is the time left until the deadline; zero if there is none.
	RemainingMS int64 `json:"remaining_ms"`
}
