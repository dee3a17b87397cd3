// Package report is what the functions of a storm and the test say to each other. It is
// plain data, so that the function links nothing else.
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

// Answer says what the function does. Without anything it succeeds.
type Answer struct {
	// Failure is a reason to fail, and to be called again.
	Failure string `json:"failure,omitempty"`
	// Refuse says that the event is wrong, and will be next time.
	Refuse bool `json:"refuse,omitempty"`
}
