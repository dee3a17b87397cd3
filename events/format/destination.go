package format

import (
	"encoding/json"
	"time"
)

// Condition is why an asynchronous invocation ended.
type Condition string

// The conditions that Lambda has.
const (
	Success          Condition = "Success"
	RetriesExhausted Condition = "RetriesExhausted"
	EventAgeExceeded Condition = "EventAgeExceeded"
)

// Outcome is how an asynchronous invocation ended.
type Outcome struct {
	RequestID string
	Function  string
	Version   string // asked for: a number, an alias or $LATEST
	Condition Condition
	Attempts  int
	Time      time.Time
	Payload   []byte

	// What the last attempt answered; Status is 0 if none did.
	Status   int
	Executed string // the version that ran
	Error    string // Handled, Unhandled, or empty
	Response []byte
}

type destinationRecord struct {
	Version         string              `json:"version"`
	Timestamp       string              `json:"timestamp"`
	RequestContext  destinationRequest  `json:"requestContext"`
	RequestPayload  json.RawMessage     `json:"requestPayload"`
	ResponseContext *destinationContext `json:"responseContext,omitempty"`
	ResponsePayload json.RawMessage     `json:"responsePayload,omitempty"`
}

type destinationRequest struct {
	RequestID   string    `json:"requestId"`
	FunctionARN string    `json:"functionArn"`
	Condition   Condition `json:"condition"`
	InvokeCount int       `json:"approximateInvokeCount"`
}

type destinationContext struct {
	StatusCode      int    `json:"statusCode"`
	ExecutedVersion string `json:"executedVersion"`
	FunctionError   string `json:"functionError,omitempty"`
}

// Destination returns the record that Lambda sends to a destination or a
// dead-letter queue. A payload that is not JSON is in it as a string.
func Destination(from Origin, o Outcome) ([]byte, error) {
	request, err := value(o.Payload)
	if err != nil {
		return nil, err
	}
	response, err := value(o.Response)
	if err != nil {
		return nil, err
	}
	r := destinationRecord{
		Version: "1.0", Timestamp: stamp(o.Time),
		RequestContext: destinationRequest{
			RequestID: o.RequestID, FunctionARN: from.arn("lambda", "function:"+o.Function+":"+o.Version),
			Condition: o.Condition, InvokeCount: o.Attempts,
		},
		RequestPayload: request, ResponsePayload: response,
	}
	if o.Status != 0 {
		r.ResponseContext = &destinationContext{StatusCode: o.Status, ExecutedVersion: o.Executed, FunctionError: o.Error}
	}
	return encode(r)
}
