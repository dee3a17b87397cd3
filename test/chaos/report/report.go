// Package report defines the messages between the chaos test and its functions. It
// contains only data types, to keep the function small.
package report

// SocketVariable names the environment variable with the path of the test's socket.
const SocketVariable = "CHAOS_SOCKET"

// Call is one call of a function.
type Call struct {
	Function   string            `json:"function"`
	RequestID  string            `json:"request_id"`
	Attempt    int               `json:"attempt"`
	Node       string            `json:"node"`
	Attributes map[string]string `json:"attributes"`
	Payload    []byte            `json:"payload"`
}

// Answer tells the function how to respond. The zero value means success.
type Answer struct {
	// Failure, if set, makes the call fail with a retryable error.
	Failure string `json:"failure,omitempty"`
	// Refuse rejects the event permanently.
	Refuse bool `json:"refuse,omitempty"`
}
