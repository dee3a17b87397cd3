package format

import (
	"encoding/json"
	"time"

	"github.com/covey-dev/covey/internal/arn"
)

// Condition is the reason that an asynchronous invocation finished.
type Condition string

// The conditions that Lambda defines.
const (
	Success          Condition = "Success"
	RetriesExhausted Condition = "RetriesExhausted"
	EventAgeExceeded Condition = "EventAgeExceeded"
)

// Outcome describes a finished asynchronous invocation.
type Outcome struct {
	RequestID string
	Function  string
	Version   string // as requested: a number, an alias or $LATEST
	Condition Condition
	Attempts  int
	Time      time.Time
	Payload   []byte

	// The last attempt's response. Status is 0 if there was none.
	Status   int
	Executed string // the version that ran
	Error    string // Unhandled or empty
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

// Destination returns the record that Lambda sends to a destination or dead-letter
// queue. Non-JSON payloads are embedded as strings.
func Destination(o Outcome) ([]byte, error) {
	request, err := value(o.Payload)
	if err != nil {
		return nil, err
	}
	response, err := value(o.Response)
	if err != nil {
		return nil, err
	}
	r := destinationRecord{
		Version: "1.0", Timestamp: timestamp(o.Time),
		RequestContext: destinationRequest{
			RequestID: o.RequestID, FunctionARN: arn.New("lambda", "function:"+o.Function+":"+o.Version),
			Condition: o.Condition, InvokeCount: o.Attempts,
		},
		RequestPayload: request, ResponsePayload: response,
	}
	if o.Status != 0 {
		r.ResponseContext = &destinationContext{StatusCode: o.Status, ExecutedVersion: o.Executed, FunctionError: o.Error}
	}
	return encode(r)
}
